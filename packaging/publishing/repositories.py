"""Indexes for apt, dnf and zypper.

Each minor release (a series, X.Y) is a repository of its own. A system's updates then bring patch releases only: a site
may run two neighbouring minor releases at once, so the step to the next one is an administrator's decision.
"""

from __future__ import annotations

import gzip
import hashlib

from .folder import Folder
from .tools import run

ARCHITECTURES = ("amd64", "arm64")


def series_of(version: str) -> str:
    """X.Y of X.Y.Z."""
    return version.rpartition(".")[0]


def write_all(folder: Folder) -> None:
    """Stages the signed indexes of all staged releases."""
    versions = sorted({path.split("/")[1] for path in folder.files if path.startswith("releases/")})
    for series in sorted({series_of(version) for version in versions}):
        _write_apt(folder, series, [version for version in versions if series_of(version) == series])
        if (folder.staging / "rpm" / series).exists():
            _write_rpm(folder, series)


def _write_apt(folder: Folder, series: str, versions: list[str]) -> None:
    suite = f"dists/{series}"
    lists = {}
    for arch in ARCHITECTURES:
        scan = ["apt-ftparchive", "--arch", arch, "packages"]
        packages = b"".join(run(*scan, f"releases/{version}", cwd=folder.staging) for version in versions)
        lists[f"{suite}/main/binary-{arch}/Packages"] = packages
        lists[f"{suite}/main/binary-{arch}/Packages.gz"] = gzip.compress(packages, mtime=0)
    for path, content in lists.items():
        folder.stage(path, content)
    # Origin and Label never change: apt would ask each user to confirm that.
    fields = {
        "Origin": "qb",
        "Label": "qb",
        "Suite": series,
        "Codename": series,
        "Components": "main",
        "Architectures": " ".join(ARCHITECTURES),
        "Acquire-By-Hash": "yes",
        "MD5": "false",
        "SHA1": "false",
        "SHA512": "false",
    }
    options = [f"-oAPT::FTPArchive::Release::{name}={value}" for name, value in fields.items()]
    release = run("apt-ftparchive", *options, "release", suite, cwd=folder.staging)
    folder.stage(f"{suite}/InRelease", folder.key.sign_inline(release))
    # apt asks for lists by digest, so an InRelease from a cache never meets a newer list.
    for path, content in lists.items():
        folder.stage(f"{path.rpartition('/')[0]}/by-hash/SHA256/{hashlib.sha256(content).hexdigest()}", content)


def _write_rpm(folder: Folder, series: str) -> None:
    # Newer createrepo_c defaults to zstd, which older dnf and zypper cannot read.
    run("createrepo_c", "--quiet", "--no-database", "--general-compress-type=gz", folder.staging / "rpm" / series)
    index = f"rpm/{series}/repodata/repomd.xml"
    folder.stage(f"{index}.asc", folder.key.sign_detached((folder.staging / index).read_bytes()))
