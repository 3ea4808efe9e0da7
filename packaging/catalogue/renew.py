#!/usr/bin/env python3
"""Compares the whole catalogue with its publishers, and writes their digests.

It looks for newer patch releases of Kubernetes, and checks that
  - each release has the images that its kubeadm names,
  - each file and image of Kubernetes and of the add-ons can be downloaded and has the recorded SHA-256 digest,
  - each host that a download of Kubernetes is redirected to stands in hosts.txt.
It prints what is new or different, and writes nothing without --write.

A digest that is recorded is never replaced: what is published does not change, so one of the two sources is
wrong, and a person has to find out which. Delete it to take the publisher's. Only the tag of an add-on's image may
move on, as those of Docker's official images do: that is printed, and the pinned image must still be there.

  renew.py                            what would change
  renew.py --write                    change it
  renew.py --mirror http://HOST/PATH  ask there: https://dl.k8s.io/a is http://HOST/PATH/dl.k8s.io/a

Ends with 0 if all that was asked for was found and agrees, with 1 if not, with 2 for a wrong command line.
Python 3.11 or newer, standard library only.
"""

from __future__ import annotations

import argparse
import contextlib
import fnmatch
import hashlib
import pathlib
import re
import sys
from collections.abc import Callable, Iterator

import tomllib

sys.dont_write_bytecode = True
from publishers import ARCHS, Missing, Publishers  # noqa: E402  (no cache of it is left in the catalogue's folder)

PUBLISHER = "publisher"
REGISTRY = "registry.k8s.io"
PARTS = ("kube-apiserver", "kube-controller-manager", "kube-proxy", "kube-scheduler")


def order(version: str) -> list[int]:
    """By which versions are sorted, whatever stands between their numbers."""
    return [int(number) for number in re.findall(r"\d+", version)]


def needed(releases: dict, files: dict) -> set[tuple[str, str]]:
    """Everything that needs a digest: its table in digests.toml, and its version or image."""
    out = set()
    for line in releases["minor"]:
        for release in line["releases"]:
            etcd = next(image for image in release["images"] if image.startswith("etcd:"))
            versions = {**line, "etcd": etcd.removeprefix("etcd:").split("-")[0]}
            for name in files:
                version = release["version"] if name.startswith("kube") else versions.get(name)
                out.update((f"{name}-{arch}", version) for arch in ARCHS if version)
            own = [f"{part}:v{release['version']}" for part in PARTS]
            out.update(("image", image) for image in own + release["images"] + line.get("extra_images", []))
    return out


def published(publishers: Publishers, files: dict, kind: str, version: str) -> str:
    """The publisher's digest of something that is needed. Raises Missing unless the thing itself is there, too."""
    if kind == "image":
        return publishers.image(f"{REGISTRY}/{version}")
    name, arch = kind.rsplit("-", 1)
    fill = {"version": version, "arch": arch}
    url = files[name]["url"].format(**fill)
    publishers.get(url, probe=True)
    return publishers.digest(files[name]["sums"].format(**fill), url.rsplit("/", 1)[1])


def heading(text: str) -> str:
    """The comment at the top of a file."""
    return text[: re.search(r"^(?!#)", text, re.M).start()]


def written(digests: dict, head: str) -> str:
    """The text of digests.toml."""
    out = [head]
    for kind in sorted(digests):
        out.append(f"\n[{kind}]\n")
        rows = digests[kind]
        for version in sorted(rows, key=lambda v: (v.split(":")[0] if ":" in v else "", [-n for n in order(v)])):
            sources = ", ".join(f'"{source}"' for source in sorted(rows[version]["sources"]))
            out.append(f'"{version}" = {{ sha256 = "{rows[version]["sha256"]}", sources = [{sources}] }}\n')
    return "".join(out)


def with_release(text: str, minor: str, version: str, images: list[str]) -> str:
    """The text of releases.toml with one more release, the newest of its minor version."""
    listed = ", ".join(f'"{image}"' for image in images)
    line = f'    {{ version = "{version}", images = [{listed}] }},\n'
    start = text.index(f'minor = "{minor}"')
    at = text.index("releases = [\n", start) + len("releases = [\n")
    return text[:at] + line + text[at:]


def with_pin(text: str, image: str, digest: str) -> str:
    """The text of an add-on's file with an image pinned in its lists `images`. Edits that name the image stay."""
    pinned = f'"{image}@sha256:{digest}"'
    return re.sub(r"\bimages = \[[^\]]*\]", lambda found: found[0].replace(f'"{image}"', pinned), text)


def listed_hosts(text: str) -> list[str]:
    """The patterns in hosts.txt."""
    return [line.strip() for line in text.splitlines() if line.strip() and not line.startswith("#")]


class Renewal:
    """One run: what is there, what publishers say, and what came out."""

    def __init__(self, folder: pathlib.Path, publishers: Publishers, say: Callable[[str], None]) -> None:
        self.folder, self.publishers, self.say = folder, publishers, say
        self.addons = sorted(path.relative_to(folder).as_posix() for path in folder.glob("addons/*.toml"))
        names = ["releases.toml", "digests.toml", "files.toml", "hosts.txt", *self.addons]
        self.before = {name: (folder / name).read_text("utf-8") for name in names}
        self.texts = dict(self.before)
        self.new = self.confirmed = self.wrong = 0

    @contextlib.contextmanager
    def reported(self) -> Iterator[None]:
        """Prints what is missing or different within the block, and goes on behind it."""
        try:
            yield
        except Missing as missing:
            self.say(f"! {missing}")
            self.wrong += 1

    def added(self, text: str) -> None:
        """Prints and counts something new."""
        self.say(f"+ {text}")
        self.new += 1

    def compare_releases(self) -> None:
        """Compares the images of each release with those in its kubeadm's source, and adds newer patch releases."""
        for line in tomllib.loads(self.texts["releases.toml"])["minor"]:
            for release in line["releases"]:
                with self.reported():
                    images = self.publishers.images(release["version"])
                    if sorted(images) != sorted(release["images"]):
                        raise Missing(f"Kubernetes {release['version']}: its kubeadm names {', '.join(images)}")
            with self.reported():
                version = self.publishers.newest(line["minor"])
                if order(version) > max(order(release["version"]) for release in line["releases"]):
                    self.add_release(line["minor"], version)

    def add_release(self, minor: str, version: str) -> None:
        """Adds a release if all of it is published: it may become the default, and must then be complete."""
        images = self.publishers.images(version)
        text = with_release(self.texts["releases.toml"], minor, version, images)
        files = tomllib.loads(self.texts["files.toml"])
        known = needed(tomllib.loads(self.texts["releases.toml"]), files)
        try:
            for kind, part in sorted(needed(tomllib.loads(text), files) - known):
                published(self.publishers, files, kind, part)
        except Missing as missing:
            raise Missing(f"Kubernetes {version} is left out: {missing}") from missing
        self.added(f"Kubernetes {version}: {', '.join(images)}")
        self.texts["releases.toml"] = text

    def compare_digests(self) -> None:
        """Compares the digest of each file and image of Kubernetes, and adds those that are not recorded."""
        known, files = tomllib.loads(self.texts["digests.toml"]), tomllib.loads(self.texts["files.toml"])
        for kind, version in sorted(needed(tomllib.loads(self.texts["releases.toml"]), files)):
            with self.reported():
                digest = published(self.publishers, files, kind, version)
                entry = known.setdefault(kind, {}).setdefault(version, {"sha256": digest, "sources": []})
                if entry["sha256"] != digest:
                    raise Missing(f"{kind} {version}: {entry['sha256']} is recorded, its publisher says {digest}")
                if entry["sources"]:
                    self.confirmed += 1
                else:
                    self.added(f"{kind} {version}: {digest}")
                entry["sources"] = sorted({*entry["sources"], PUBLISHER})
        self.texts["digests.toml"] = written(known, heading(self.texts["digests.toml"]))

    def compare_hosts(self) -> None:
        """Checks the hosts that were asked so far against hosts.txt."""
        patterns = listed_hosts(self.texts["hosts.txt"])
        for host, url in sorted(self.publishers.hosts.items()):
            with self.reported():
                if not any(fnmatch.fnmatchcase(host.lower(), pattern) for pattern in patterns):
                    raise Missing(f"{url} leads to {host}: add it to hosts.txt and to docs/configuration.md")

    def compare_addon(self, name: str) -> None:
        """Compares the files and images of an add-on, and pins the images that have no digest."""
        releases = tomllib.loads(self.texts[name])["release"]
        for file in (file for release in releases for file in release.get("files", [])):
            with self.reported():
                digest = hashlib.sha256(self.publishers.get(file["url"])).hexdigest()
                if digest != file["sha256"]:
                    raise Missing(f"{file['url']}: {file['sha256']} is recorded, the file has {digest}")
                self.confirmed += 1
        for entry in sorted({image for release in releases for image in release["images"]}):
            image, _, pinned = entry.partition("@sha256:")
            with self.reported():
                digest = self.publishers.image(image)
                if not pinned:
                    self.texts[name] = with_pin(self.texts[name], image, digest)
                    self.added(f"{image}: {digest}")
                    continue
                if digest != pinned:
                    if self.publishers.image(image, pinned) != pinned:
                        raise Missing(f"{image}: the registry sends another image for {pinned}")
                    self.say(f"~ {image}: {pinned} is recorded and still there, but the tag has moved to {digest}")
                self.confirmed += 1

    def changed(self) -> list[str]:
        """The files that differ from what was read, digests first: no release is ever there without them."""
        names = [name for name, text in self.texts.items() if text != self.before[name]]
        return sorted(names, key=lambda name: name != "digests.toml")

    def write(self) -> None:
        """Replaces each changed file as a whole."""
        for name in self.changed():
            fresh = self.folder / f"{name}.new"
            fresh.write_text(self.texts[name], "utf-8")
            fresh.replace(self.folder / name)


def main(arguments: list[str], say: Callable[[str], None] = print) -> int:
    """Runs the command, and returns its exit code."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--write", action="store_true", help="change the catalogue")
    parser.add_argument("--mirror", metavar="URL", help="ask here, where each publisher's host is a folder")
    parser.add_argument("--folder", metavar="DIR", type=pathlib.Path, default=pathlib.Path(__file__).parent)
    chosen = parser.parse_args(arguments)
    renewal = Renewal(chosen.folder, Publishers(chosen.mirror), say)
    renewal.compare_releases()
    renewal.compare_digests()
    # Before the add-ons: nodes do not download those, so a relay need not reach their hosts.
    renewal.compare_hosts()
    for addon in renewal.addons:
        renewal.compare_addon(addon)
    say(f"{renewal.new} new, {renewal.confirmed} as recorded, {renewal.wrong} not found or different.")
    if chosen.write:
        renewal.write()
    elif renewal.changed():
        say("Nothing was written: --write does that.")
    return 1 if renewal.wrong else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
