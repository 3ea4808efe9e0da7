"""The files of one release: packages, archives, SBOM, notes and checksums."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

from . import sbom
from .archives import Program
from .folder import Folder
from .repositories import series_of
from .tools import ROOT, PublishError, format_sums, parse_sums, run, sha256

# As `just package` names them; install.sh relies on these forms.
NAME, VERSION = "(qb|qb-agent|qb-relay)", r"(\d+\.\d+\.\d+)"
DEB = re.compile(rf"{NAME}_{VERSION}-1_(amd64|arm64)\.deb")
RPM = re.compile(rf"{NAME}-{VERSION}-1\.(x86_64|aarch64)\.rpm")


@dataclass(frozen=True)
class Package:
    """A deb or an rpm as it was built."""

    path: Path
    name: str
    version: str
    arch: str


def read_packages(directory: Path) -> list[Package]:
    """The packages that a directory's SHA256SUMS lists. Raises PublishError unless they are intact, of one version."""
    sums = directory / "SHA256SUMS"
    if not sums.is_file():
        raise PublishError(f"{sums} is missing: give a folder that just package wrote with --packages")
    packages = []
    for name, digest in parse_sums(sums.read_bytes()).items():
        path, found = directory / name, DEB.fullmatch(name) or RPM.fullmatch(name)
        if found is None:
            raise PublishError(f"{sums} lists {name!r}, which is not named as a package of qb X.Y.Z: remove that line")
        if not path.is_file() or sha256(path) != digest:
            raise PublishError(f"{path} is missing or differs from {sums}: build the packages again")
        if path.suffix == ".deb":
            fields = run("dpkg-deb", "--show", "--showformat=${Package} ${Version} ${Architecture}", path)
        else:
            fields = run("rpm", "--query", "--queryformat=%{NAME} %{VERSION}-%{RELEASE} %{ARCH}", "--package", path)
        if fields.decode() != "{} {}-1 {}".format(*found.groups()):
            raise PublishError(f"{path} is really the package {fields.decode()}: build the packages again")
        packages.append(Package(path, *found.groups()))
    versions = sorted({package.version for package in packages})
    if len(versions) != 1:
        raise PublishError(f"{sums} lists {len(versions)} versions instead of one: publish each release by itself")
    return packages


def tree_version() -> str:
    """The version of this source tree."""
    return re.findall(r'(?m)^version = "(.*)"$', (ROOT / "Cargo.toml").read_text(encoding="utf-8"))[0]


def read_notes(version: str) -> bytes:
    """A version's section of CHANGELOG.md. Raises PublishError if there is none."""
    changelog = (ROOT / "CHANGELOG.md").read_text(encoding="utf-8")
    section = re.search(rf"(?ms)^## {re.escape(version)}\n(.*?)(?=^## |\Z)", changelog)
    if section is None or not section.group(1).strip():
        raise PublishError(f"CHANGELOG.md has no section '## {version}': write one, or give a file with --notes")
    return f"# qb {version}\n\n{section.group(1).strip()}\n".encode()


def stage(folder: Folder, packages: list[Package], programs: list[Path], notes: Path | None, bom: Path | None) -> None:
    """Stages a release beside those that the folder has. Raises PublishError if it contradicts a published one."""
    version = packages[0].version
    home = f"releases/{version}"

    def add(name: str, content: bytes | Path, replace: bool = False) -> None:
        folder.stage(f"{home}/{name}", content)
        folder.record(f"{home}/{name}", replace)

    for package in packages:
        add(package.path.name, package.path)
    # Signed rpms and archives follow from the packages. Made again, they might differ from what clients have cached.
    for package in packages:
        signed = f"rpm/{series_of(version)}/{package.path.name}"
        if package.path.suffix == ".rpm" and not folder.keep(signed):
            folder.key.sign_rpm(folder.stage(signed, folder.staging / home / package.path.name))
            folder.record(signed, replace=True)
        if package.path.suffix == ".deb" and package.name == "qb":
            program = Program.from_deb(package.path, package.arch)
            if not folder.keep(f"{home}/{program.archive_name(version)}"):
                add(program.archive_name(version), program.archive(version), replace=True)
    for path in programs:
        program = Program.from_file(path, version)
        if f"{home}/{program.archive_name(version)}" in folder.files:
            raise PublishError(f"two programs are for {program.platform}: give one of them")
        add(program.archive_name(version), program.archive(version))

    # Notes and SBOM may be corrected later. Only this tree's own release gets them from this tree.
    current, bom_name = version == tree_version(), f"qb-{version}.cdx.json"
    if notes is not None or current or not folder.keep(f"{home}/NOTES.md"):
        add("NOTES.md", notes or read_notes(version), replace=True)
    if bom is not None:
        add(bom_name, bom, replace=True)
    elif current:
        names = " ".join(path for path in [*folder.files, *folder.published] if path.startswith(f"{home}/"))
        platforms = [name for name in sbom.TARGETS if name.startswith("linux") or name in names]
        add(bom_name, sbom.generate(version, platforms), replace=True)
    elif not folder.keep(f"{home}/{bom_name}"):
        raise PublishError(
            f"the packages are {version} and this tree is {tree_version()}, so it cannot tell what they contain: "
            "publish from a checkout of that release, or give its SBOM with --sbom"
        )

    checksums = (f"{home}/SHA256SUMS", f"{home}/SHA256SUMS.asc")
    own = {path: digest for path, digest in (folder.published | folder.files).items() if path.startswith(f"{home}/")}
    sums = format_sums({Path(path).name: digest for path, digest in own.items() if path not in checksums})
    add("SHA256SUMS", sums, replace=True)
    if folder.files[checksums[0]] != folder.published.get(checksums[0]) or not folder.keep(checksums[1]):
        add("SHA256SUMS.asc", folder.key.sign_detached(sums), replace=True)
