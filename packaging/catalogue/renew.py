#!/usr/bin/env python3
"""Adds newer releases to the catalogue, compares all of it with its publishers, and writes their digests.

It adds what is completely published:
  - new minor versions of Kubernetes, and the newest patch release of each,
  - the newest patch releases of containerd, runc and crictl, and the newest CNI plugins,
  - the newest patch release of each minor version of an add-on. A new minor version of an add-on is only printed:
    a person has to find out which versions of Kubernetes it runs on.
Then it checks that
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
import datetime
import fnmatch
import hashlib
import pathlib
import sys
from collections.abc import Callable, Iterator

import tomllib

sys.dont_write_bytecode = True
import newer  # noqa: E402  (no cache of these is left in the catalogue's folder)
from publishers import ARCHS, Missing, Publishers  # noqa: E402
from texts import (  # noqa: E402
    heading,
    order,
    with_addon_release,
    with_field,
    with_minor,
    with_pin,
    with_release,
    written,
)

PUBLISHER = "publisher"
REGISTRY = "registry.k8s.io"
PARTS = ("kube-apiserver", "kube-controller-manager", "kube-proxy", "kube-scheduler")


def needed(releases: dict, files: dict) -> set[tuple[str, str]]:
    """Everything that needs a digest: its table in digests.toml, and its version or image."""
    out = set()
    for line in releases["minor"]:
        for release in line["releases"]:
            versions = {**line, "etcd": newer.etcd_of(release["images"])}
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


def listed_hosts(text: str) -> list[str]:
    """The patterns in hosts.txt."""
    return [line.strip() for line in text.splitlines() if line.strip() and not line.startswith("#")]


@contextlib.contextmanager
def left_out(what: str) -> Iterator[None]:
    """Names the release that cannot be added for what is missing within the block."""
    try:
        yield
    except Missing as missing:
        raise Missing(f"{what} is left out: {missing}") from missing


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

    def minors(self) -> list[dict]:
        """The minor versions of Kubernetes, newest first, without those that are only known to exist."""
        lines = tomllib.loads(self.texts["releases.toml"])["minor"]
        return [line for line in lines if line.get("end_of_support") != ""]

    def take(self, what: str, text: str, details: str) -> None:
        """Takes a text for releases.toml if all that it adds is published: that may become the default."""
        files = tomllib.loads(self.texts["files.toml"])
        known = needed(tomllib.loads(self.texts["releases.toml"]), files)
        with left_out(what):
            for kind, part in sorted(needed(tomllib.loads(text), files) - known):
                published(self.publishers, files, kind, part)
        self.added(f"{what}: {details}")
        self.texts["releases.toml"] = text

    def add_minors(self) -> None:
        """Adds the minor versions of Kubernetes after the newest one, each with the parts of the one before it."""
        for number in range(order(self.minors()[0]["minor"])[1] + 1, self.publishers.newest_minor() + 1):
            previous, minor = self.minors()[0], f"1.{number}"
            with left_out(f"Kubernetes {minor}"):
                version = self.publishers.newest(minor)
                images = self.publishers.images(version)
                fields = {
                    "minor": minor,
                    **newer.dates(self.publishers, minor),
                    "kernel": previous["kernel"],
                    "containerd": newer.containerd_for(self.publishers, minor, previous["containerd"]),
                    "runc": previous["runc"],
                    "cni": previous["cni"],
                    **{name: previous[name] for name in ["restic"] if name in previous},
                    "extra_images": newer.extra_images(self.publishers, previous, images),
                }
            text = with_release(with_minor(self.texts["releases.toml"], fields), minor, version, images)
            self.take(f"Kubernetes {version}", text, ", ".join(images))
            self.say(f"~ Kubernetes {minor} is untested: read its change log, and set needs_qb if qb has to change")

    def renew_minor(self, line: dict, today: str) -> None:
        """Compares a minor version's images with kubeadm's source, and advances it and its parts."""
        minor, wrong = line["minor"], self.wrong
        for release in line["releases"]:
            with self.reported():
                images = self.publishers.images(release["version"])
                if sorted(images) != sorted(release["images"]):
                    raise Missing(f"Kubernetes {release['version']}: its kubeadm names {', '.join(images)}")
        with self.reported():
            version = self.publishers.newest(minor)
            # A mirror can lag behind what is known already.
            self.set_field(minor, "newest", max(version, line.get("newest", version), key=order))
            if all(order(version) > order(release["version"]) for release in line["releases"]):
                images = self.publishers.images(version)
                text = with_release(self.texts["releases.toml"], minor, version, images)
                self.take(f"Kubernetes {version}", text, ", ".join(images))
        with self.reported():
            self.advance_parts(line)
        if self.wrong == wrong:
            self.set_field(minor, "renewed", today)

    def set_field(self, minor: str, name: str, value: str) -> None:
        """Sets a field of a minor version."""
        self.texts["releases.toml"] = with_field(self.texts["releases.toml"], minor, name, value)

    def advance_parts(self, line: dict) -> None:
        """Gives a minor version newer parts. containerd and runc go together, since they were tested together."""
        found = newer.parts(self.publishers, tomllib.loads(self.texts["files.toml"]), line)
        for together in (["containerd", "runc"], ["cni"], ["crictl"]):
            changed = [name for name in together if found.get(name) != line.get(name)]
            if not changed:
                continue
            text = self.texts["releases.toml"]
            for name in changed:
                text = with_field(text, line["minor"], name, found[name])
            what = " with ".join(f"{name} {found[name]}" for name in changed)
            with self.reported():
                self.take(what, text, f"for Kubernetes {line['minor']}")

    def advance_addon(self, name: str) -> None:
        """Adds the newest patch release of each minor version of an add-on. Older ones stay: people name them."""
        addon = pathlib.PurePath(name).stem
        releases = sorted(tomllib.loads(self.texts[name])["release"], key=lambda release: order(release["version"]))
        for release in {newer.line_of(release["version"]): release for release in releases}.values():
            with self.reported():
                probe = newer.addon_probe(self.publishers, release)
                following = newer.next_minor(release["version"])
                if release is releases[-1] and newer.exists(following, probe):
                    self.say(f"~ {addon} {following} is published: add it by hand, with its versions of Kubernetes")
                version = newer.newest_patch(release["version"], probe)
                if version != release["version"]:
                    with left_out(f"{addon} {version}"):
                        patch = newer.addon_release(self.publishers, release, version)
                    self.texts[name] = with_addon_release(self.texts[name], release["version"], patch)
                    self.added(f"{addon} {version}")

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
    today = datetime.datetime.now(datetime.timezone.utc).date().isoformat()
    with renewal.reported():
        renewal.add_minors()
    for line in renewal.minors():
        renewal.renew_minor(line, today)
    renewal.compare_digests()
    # Before the add-ons: nodes do not download those, so a relay need not reach their hosts.
    renewal.compare_hosts()
    for addon in renewal.addons:
        renewal.advance_addon(addon)
        renewal.compare_addon(addon)
    say(f"{renewal.new} new, {renewal.confirmed} as recorded, {renewal.wrong} not found or different.")
    if chosen.write:
        renewal.write()
    elif renewal.changed():
        say("Nothing was written: --write does that.")
    return 1 if renewal.wrong else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
