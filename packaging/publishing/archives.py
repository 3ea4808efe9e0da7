"""Archives of the program `qb` for laptops. The same program gives the same archive."""

from __future__ import annotations

import gzip
import io
import tarfile
import zipfile
from dataclasses import dataclass
from pathlib import Path

from .tools import ROOT, PublishError, run

# 1980-01-01, the earliest time that zip can store.
EPOCH = 315532800
MACH_O = b"\xcf\xfa\xed\xfe"


@dataclass(frozen=True)
class Program:
    """`qb` for one platform, such as darwin-arm64."""

    platform: str
    content: bytes

    @staticmethod
    def from_deb(deb: Path, arch: str) -> Program:
        """The program of the package `qb`. Raises PublishError if it has none."""
        with tarfile.open(fileobj=io.BytesIO(run("dpkg-deb", "--fsys-tarfile", deb))) as files:
            for member in files:
                file = files.extractfile(member) if member.name.lstrip("./") == "usr/bin/qb" else None
                if file is not None:
                    return Program(f"linux-{arch}", file.read())
        raise PublishError(f"{deb} has no /usr/bin/qb: build it again with just package")

    @staticmethod
    def from_file(path: Path, version: str) -> Program:
        """A program for macOS or Windows; its header tells which. Raises PublishError for anything else."""
        content = path.read_bytes()
        header = int.from_bytes(content[0x3C:0x40], "little")
        platforms = {
            "darwin-amd64": content.startswith(MACH_O + b"\x07\0\0\x01"),
            "darwin-arm64": content.startswith(MACH_O + b"\x0c\0\0\x01"),
            "windows-amd64": content.startswith(b"MZ") and content.startswith(b"PE\0\0\x64\x86", header),
            "windows-arm64": content.startswith(b"MZ") and content.startswith(b"PE\0\0\x64\xaa", header),
        }
        platform = next((name for name, fits in platforms.items() if fits), None)
        if platform is None:
            raise PublishError(f"{path} is not a program for macOS or Windows on x86-64 or arm64: check --program")
        # It cannot be run here, but the version that it would print is in its bytes.
        if version.encode() not in content:
            raise PublishError(f"{path} does not contain the version {version}: build it from that release")
        return Program(platform, content)

    def archive_name(self, version: str) -> str:
        """The file name of its archive."""
        return f"qb-{version}-{self.platform}.{'zip' if self.platform.startswith('windows') else 'tar.gz'}"

    def archive(self, version: str) -> bytes:
        """An archive with one folder, which holds the program and the licence."""
        top, windows = f"qb-{version}-{self.platform}", self.platform.startswith("windows")
        files = [
            (f"{top}/LICENSE", 0o644, (ROOT / "LICENSE").read_bytes()),
            (f"{top}/qb.exe" if windows else f"{top}/qb", 0o755, self.content),
        ]
        packed = io.BytesIO()
        if windows:
            with zipfile.ZipFile(packed, "w") as archive:
                for name, _, content in files:
                    archive.writestr(zipfile.ZipInfo(name), content, zipfile.ZIP_DEFLATED)
            return packed.getvalue()
        with tarfile.open(fileobj=packed, mode="w", format=tarfile.USTAR_FORMAT) as tar:
            for name, mode, content in files:
                entry = tarfile.TarInfo(name)
                entry.mode, entry.size, entry.mtime = mode, len(content), EPOCH
                tar.addfile(entry, io.BytesIO(content))
        return gzip.compress(packed.getvalue(), compresslevel=6, mtime=0)
