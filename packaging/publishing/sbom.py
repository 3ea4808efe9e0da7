"""The software bill of materials of this tree, in CycloneDX 1.5: what is linked into the programs, and their web pages.

`cargo tree` resolves features as a build of the programs does. Tools that read only Cargo.lock also list the libraries
of tests, and those that no feature turns on.
"""

from __future__ import annotations

import json
import re
from typing import Any
from urllib.parse import quote

from .tools import ROOT, PublishError, run

PROGRAMS = ("qb-cli", "qb-agent", "qb-exec", "qb-relay")
# The crate that embeds the pages.
PAGES = "qb-portal"
TARGETS = {
    "linux-amd64": "x86_64-unknown-linux-gnu",
    "linux-arm64": "aarch64-unknown-linux-gnu",
    "darwin-amd64": "x86_64-apple-darwin",
    "darwin-arm64": "aarch64-apple-darwin",
    "windows-amd64": "x86_64-pc-windows-msvc",
    "windows-arm64": "aarch64-pc-windows-msvc",
}

Component = dict[str, Any]


def _component(kind: str, name: str, version: str, licence: str) -> Component:
    purl = f"pkg:{kind}/{quote(name)}@{quote(version)}"
    component: Component = {"type": "library", "bom-ref": purl, "name": name, "version": version, "purl": purl}
    if licence:
        # Old crates write MIT/Apache-2.0.
        component["licenses"] = [{"expression": re.sub(r"\s*/\s*", " OR ", licence)}]
    return component


def _crates(platform: str) -> list[tuple[int, Component]]:
    """The tree of crates for a platform from top to bottom, each with its depth."""
    programs = PROGRAMS if platform.startswith("linux") else PROGRAMS[:1]
    command = ["cargo", "tree", "--locked", "--edges=normal,no-proc-macro", "--prefix=depth", "--format=|{p}|{l}|"]
    tree = run(*command, f"--target={TARGETS[platform]}", *(f"--package={name}" for name in programs), cwd=ROOT)
    crates = []
    for line in filter(None, tree.decode().splitlines()):
        found = re.match(r"(\d+)\|(\S+) v([^ |]+)(.*)\|([^|]*)\|", line)
        if found is None:
            raise PublishError(f"cargo tree printed a line of an unknown form: {line!r}; give a file with --sbom")
        depth, name, version, local_path, licence = found.groups()
        # A crate of this tree is not the registry's crate of that name.
        component = _component("generic" if local_path else "cargo", name, version, licence)
        if name in PROGRAMS:
            component["type"] = "application"
        crates.append((int(depth), component))
    return crates


def _page_packages() -> list[Component]:
    """The npm packages in the pages: the dependencies, and the fonts that their build copies."""
    lock = json.loads((ROOT / "relay/portal/web/package-lock.json").read_bytes())
    named = ((path.rpartition("node_modules/")[2], entry) for path, entry in lock["packages"].items() if path)
    return [
        _component("npm", name, entry["version"], entry.get("license", ""))
        for name, entry in named
        if name.startswith("@fontsource") or not (entry.get("dev") or entry.get("devOptional"))
    ]


def generate(version: str, platforms: list[str]) -> bytes:
    """The document for these platforms together. It has no date, so the same tree gives the same bytes."""
    top = _component("generic", "qb", version, "Apache-2.0") | {"type": "application"}
    components: dict[str, Component] = {}
    edges: dict[str, set[str]] = {top["purl"]: set()}
    for platform in platforms:
        ancestors = [top["purl"]]
        for depth, crate in _crates(platform):
            components[crate["purl"]] = crate
            edges.setdefault(crate["purl"], set())
            edges[ancestors[depth]].add(crate["purl"])
            ancestors[depth + 1 :] = [crate["purl"]]
    pages = next(purl for purl, crate in components.items() if crate["name"] == PAGES)
    for package in _page_packages():
        components[package["purl"]] = package
        edges[pages].add(package["purl"])
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": top},
        "components": [components[purl] for purl in sorted(components)],
        "dependencies": [{"ref": purl, "dependsOn": sorted(edges[purl])} for purl in sorted(edges)],
    }
    return (json.dumps(document, indent=1) + "\n").encode()
