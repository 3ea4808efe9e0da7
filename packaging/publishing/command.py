"""The command line of `just publish`, and the order of its steps."""

from __future__ import annotations

import argparse
import os
import re
import subprocess
from pathlib import Path

from . import catalogue, release, repositories
from .folder import INDEX, Folder
from .signing import Key
from .tools import ROOT, PublishError, say, sha256

# What install.sh accepts. Nothing in it has a meaning between single quotes or in a package manager's configuration.
URL = re.compile(r"(https?|file)://[\]\[A-Za-z0-9._~:/%+-]+")


def _url(text: str) -> str:
    if URL.fullmatch(text) is None:
        raise argparse.ArgumentTypeError("must begin with https://, http:// or file://, without user, query or blank")
    return text.rstrip("/")


def _path(text: str) -> Path:
    return Path(text).resolve()


def _file(text: str) -> Path:
    if not Path(text).is_file():
        raise argparse.ArgumentTypeError(f"there is no file {text}")
    return _path(text)


def _manual(text: str) -> Path:
    if not Path(text, "index.html").is_file():
        raise argparse.ArgumentTypeError(f"{text} has no index.html: `just manual` writes target/manual/site")
    return _path(text)


def _parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="just publish", description="Adds a release of qb to a signed folder that any web server can serve."
    )
    add = parser.add_argument
    add("--out", type=_path, default=ROOT / "target/publish", metavar="DIR", help="the folder; default: target/publish")
    add("--url", type=_url, help="where it will be served, which install.sh then knows; default: as before")
    add("--key", help="an RSA key of your GnuPG; default: one in ~/.config/qb-publish, created at the first use")
    add("--packages", type=_path, metavar="DIR", help="what `just package` wrote; default: run that now")
    add("--program", type=_file, action="append", default=[], metavar="FILE", help="a qb for macOS or Windows")
    add("--notes", type=_file, metavar="FILE", help="release notes; default: the version's section of CHANGELOG.md")
    add("--sbom", type=_file, metavar="FILE", help="the SBOM, in CycloneDX JSON; default: made from this tree")
    add("--manual", type=_manual, metavar="DIR", help="what `just manual` wrote; default: built with the packages")
    add("--catalogue", type=_path, default=ROOT / "packaging/catalogue", metavar="DIR", help="default: this tree's")
    add("--only-catalogue", action="store_true", help="publish the catalogue, and no release of qb")
    return parser.parse_args()


def _previous_url(folder: Folder) -> str:
    """The address in the folder's install.sh, or an empty text. Raises PublishError if that script is not as signed."""
    script = folder.root / "install.sh"
    if not script.exists():
        return ""
    try:
        folder.key.verify(folder.root / "install.sh.asc", script)
    except PublishError:
        raise PublishError(f"{script} does not match its signature: give --url to replace it") from None
    return re.findall(r"(?m)^url='(.*)'$", script.read_text(encoding="utf-8"))[0]


def _stage_key(folder: Folder) -> None:
    folder.stage("qb.asc", folder.key.export(armor=True))
    folder.stage("qb.gpg", folder.key.export(armor=False))


def _stage_installer(folder: Folder, url: str) -> None:
    armored = folder.key.export(armor=True)
    template = (ROOT / "packaging/install.sh").read_bytes()
    script = template.replace(b"@URL@", url.encode()).replace(b"@KEY@", armored.strip())
    folder.stage("install.sh", script)
    folder.stage("install.sh.asc", folder.key.sign_detached(script))


def _stage_manual(folder: Folder, manual: Path, version: str) -> None:
    series = version.rpartition(".")[0]
    for file in manual.rglob("*"):
        if file.is_file():
            folder.stage(f"manual/{series}/{file.relative_to(manual)}", file)


def _build_manual() -> Path:
    if subprocess.run(["just", "manual"], cwd=ROOT, check=False).returncode != 0:
        raise PublishError("just manual failed; its messages are above")
    return ROOT / "target/manual/site"


def _build_packages(args: argparse.Namespace, key: Key) -> Path:
    """Runs `just package`, after the checks that need no packages: a build takes half an hour."""
    if args.notes is None:
        release.read_notes(os.environ.get("QB_VERSION") or release.tree_version())
    with Folder.open(args.out, key):
        pass
    # After `. .ci/env`, the packages would have the programs of the test build.
    environment = {**os.environ, "QB_PACKAGES_FROM": ""}
    if subprocess.run(["just", "package"], cwd=ROOT, env=environment, check=False).returncode != 0:
        raise PublishError("just package failed; its messages are above")
    return ROOT / "target/packages"


def _publish_catalogue(out: Path, key: Key, files: catalogue.Files) -> None:
    with Folder.open(out, key) as folder:
        folder.keep_others()
        renewed = catalogue.stage(folder, files)
        _stage_key(folder)
        folder.commit()
    print(f"catalogue    {renewed}")
    print(f"folder       {out}")
    print(f"key          {key.fingerprint}")


def _publish(args: argparse.Namespace) -> None:
    files = catalogue.read(args.catalogue)
    key = Key.choose(args.key, may_create=not (args.out / INDEX).exists())
    if args.only_catalogue:
        _publish_catalogue(args.out, key, files)
        return
    # Packages that were built elsewhere may be of another version than this tree's manual.
    manual = args.manual or (None if args.packages else _build_manual())
    packages = release.read_packages(args.packages or _build_packages(args, key))
    with Folder.open(args.out, key) as folder:
        url = args.url or _previous_url(folder)
        release.stage(folder, packages, args.program, args.notes, args.sbom)
        folder.keep_others()
        repositories.write_all(folder)
        renewed = catalogue.stage(folder, files)
        _stage_key(folder)
        _stage_installer(folder, url)
        if manual:
            _stage_manual(folder, manual, packages[0].version)
        folder.commit()
    line = f"{url}/install.sh | sudo sh" if url else "URL/install.sh | sudo sh -s -- --url URL"
    print(f"release      {packages[0].version}")
    print(f"catalogue    {renewed}")
    print(f"folder       {args.out}")
    print(f"key          {key.fingerprint}")
    print(f"install.sh   sha256 {sha256(args.out / 'install.sh')}")
    print(f"install by   curl -fsSL {line}")


def main() -> int:
    """Returns the exit status: 0, or 1 after a message. A mistake in the command line ends the process with 2."""
    args = _parse()
    # A web server reads the folder as another user.
    os.umask(0o022)
    try:
        _publish(args)
    except (PublishError, OSError) as error:
        say(str(error))
        return 1
    except KeyboardInterrupt:
        say("interrupted: run the same command again")
        return 1
    return 0
