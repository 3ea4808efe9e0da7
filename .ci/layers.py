#!/usr/bin/env python3
"""Asserts how the workspace is built: which crate may know what, and where the system is touched.

Standard library and cargo only. Changes nothing. Prints one line for each rule that is broken and
ends with status 1, or `layers: N rules hold`. The rules and their reasons are in ARCHITECTURE.md.
"""

import json
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent

# What a crate never has in its tree, at any depth. A word matches a whole crate name, and a word
# that ends in * its beginning.
ASYNC = ["tokio*", "mio", "socket2", "async-io", "smol", "futures*"]
# rand_core is allowed: it has only traits, which p256 names, and no source of randomness.
SYSTEM = ["rustix*", "libc", "nix", "getrandom", "rand", "tempfile"]
NETWORK = ["libp2p*", "axum*", "hyper*", "rustls*", "reqwest"]
RAFT = ["openraft*"]
TERMINAL = ["clap*", "console", "crossterm", "termion", "terminal_size", "indicatif", "dialoguer", "rpassword"]
PURE = ASYNC + SYSTEM + NETWORK + RAFT

NEVER = {
    "qb-model": PURE + ["qb-*"],
    "qb-queue": PURE + ["qb-*"],
    # ring, which hashes bundles, names getrandom; PLACES forbids the use of that and of ring::rand.
    "qb-drivers": ASYNC + NETWORK + RAFT + ["nix", "rand", "tempfile"]
    + ["qb-queue", "qb-consensus", "qb-mesh", "qb-exec", "qb-portal"],
    "qb-orders": ASYNC + NETWORK + RAFT + ["nix", "rand", "tempfile", "qb-consensus", "qb-mesh", "qb-exec", "qb-portal"],
    "qb-wasm": ASYNC + NETWORK + RAFT + ["nix", "rand", "tempfile", "qb-consensus", "qb-mesh", "qb-exec", "qb-portal"],
    "qb-consensus": ["libp2p*", "axum*", "hyper*", "qb-mesh", "qb-drivers", "qb-exec", "qb-portal"],
    "qb-mesh": RAFT + ["axum*", "qb-consensus", "qb-queue", "qb-drivers", "qb-exec", "qb-portal"],
    "qb-portal": RAFT + ["libp2p*", "qb-mesh", "qb-consensus", "qb-queue", "qb-drivers", "qb-exec"],
    "qb-link": RAFT + ["libp2p*", "axum*", "qb-mesh", "qb-consensus", "qb-queue", "qb-drivers", "qb-exec"]
    + ["qb-portal", "qb-agent", "qb-relay"],
    "qb-relay": RAFT + ["libp2p*", "qb-mesh", "qb-consensus", "qb-queue", "qb-drivers", "qb-exec"]
    + ["qb-agent"],
    # Its program names clap, which asks rustix for the width of a terminal; the library has no IO (PLACES).
    "qb-package": ASYNC + NETWORK + RAFT + ["nix", "getrandom", "rand", "rand_core", "tempfile", "qb-*"],
    "qb-service": NETWORK + RAFT + ["qb-*"],
    "qb-fetch": RAFT + ["libp2p*", "axum*", "qb-*"],
    "qb-notify": RAFT + ["libp2p*", "axum*", "qb-exec", "qb-portal", "qb-backup"],
    "qb-targets": RAFT + ["libp2p*", "axum*", "qb-exec", "qb-portal", "qb-backup"],
    "qb-backup": ASYNC + NETWORK + RAFT + ["rustix*", "tempfile", "qb-drivers", "qb-exec", "qb-portal"],
    "qb-release": RAFT + ["libp2p*", "axum*", "qb-mesh", "qb-consensus", "qb-queue", "qb-exec", "qb-portal", "qb-link"],
    "qb-exec": RAFT + ["libp2p*", "qb-mesh", "qb-consensus", "qb-queue", "qb-portal"],
    "qb-client": RAFT + TERMINAL + ["libp2p*", "qb-mesh", "qb-consensus", "qb-queue", "qb-exec", "qb-agent", "qb-relay", "qb-cli"],
    "qb-cli": RAFT + ["libp2p*", "qb-mesh", "qb-consensus", "qb-queue", "qb-exec", "qb-agent"]
    + ["qb-relay"],
    "qb-agent": ["qb-relay", "qb-cli", "qb-client"],
    "qb-tests": RAFT + ["libp2p*"],
    "qb-age": ["qb-relay", "qb-cli"],
}

# Libraries that only one crate of ours may name in its manifest: one place knows each of them.
ONLY = {"openraft": "qb-consensus", "sd-notify": "qb-service", "tracing-journald": "qb-service", "libp2p": "qb-mesh", "utoipa": "qb-portal", "reqwest": "qb-fetch"}

KUBE_URL = r'"/apis?[/"]|/api/v1\b|/apis/|/namespaces/|\b(label|field)Selector='
KUBE_RULE = "only the executor's kube_api knows the URLs of the Kubernetes API"

# Words that may stand only in these files of a crate (tests aside). Comments do not count.
PLACES = [
    ("a pure crate touches no system", "consensus/model/src", r"\bstd::(fs|env|process|thread|os)\b", {"mutant.rs"}),
    ("a pure crate touches no system", "relay/portal/wasm/src", r"\bstd::(fs|env|process|thread|os|time)\b", set()),
    ("a pure crate draws no random numbers", "agent/drivers/src", r"\bgetrandom\b|\bring::(?!digest::)", set()),
    ("a pure crate touches no system", "agent/drivers/src", r"\bstd::(fs|env|process|thread|os)\b", set()),
    ("a pure crate touches no system", "agent/orders/src", r"\bstd::(fs|env|process|thread|os)\b", set()),
    ("the client library has no terminal, arguments or signals", "agent/client/src",
     r"\be?print(ln)?!|\b(stdin|stdout|stderr)\(|\bIsTerminal\b|\bsignal::|\bprocess::exit\b|\benv::args", set()),
    ("the package builder touches no system outside its program", "packaging/src",
     r"\bstd::(fs|env|process|thread|os|net|time)\b", {"bin/qb-package.rs"}),
    (
        "the agent's files are touched through context/files.rs and what keeps one kind of file",
        "agent/src",
        r"\b(std|tokio|rustix)::fs\b",
        {"context/files.rs", "context/identity.rs", "software/store.rs", "software/store/entry.rs", "software/store/frames.rs", "software/bundles.rs", "software/bundles/origin.rs", "software/bundles/backups.rs", "context/executor.rs", "api/open.rs", "membership/roster.rs"},
    ),
    ("the agent learns about its machine from qb_exec::facts only", "agent/src", r'"/(proc|sys)/', set()),
    ("the agent starts no process; the command `qb-agent join`, which root types, asks systemd", "agent/src",
     r"\bprocess::Command\b|\btokio::process\b", {"membership/join.rs"}),
    (
        "one file starts processes",
        "agent/exec/src",
        r"\bprocess::Command\b|\btokio::process\b|\bCommand::new\b",
        {"host/supervisor/process.rs", "host/programs.rs", "machine/shell/process.rs"},
    ),
    ("downloads start no process but docker's programs for logins", "agent/fetch/src",
     r"\bprocess::Command\b|\btokio::process\b", {"helper.rs"}),
    ("downloads wait in one place, which tests replace", "agent/fetch/src", r"\btime::sleep\b", {"fetcher.rs"}),
    ("the relay makes packages by Vendor and SitePackage alone, of an enrolment file and nothing else", "relay/src",
     r"\bqb_package\b(?!::(\{(Arch, Format, Vendor|SitePackage, digest)\};|digest\())", set()),
    ("one place of the relay puts a file into a package", "relay/src", r"\.with_site\(|from_vendor\(", {"packages/mod.rs"}),
    (KUBE_RULE, "agent/exec/src", KUBE_URL, {"kubernetes/client/paths.rs"}),
    (KUBE_RULE, "agent/drivers/src", KUBE_URL, set()),
    (KUBE_RULE, "agent/src", KUBE_URL, set()),
    ("lease reads are banned", "consensus/src", r"\bLeaseRead\b", {"mutant.rs"}),
    ("the log and the state are the only files of consensus", "consensus/src", r"\bstd::fs\b",
     {"log/disk.rs", "log/failures.rs", "log/real_disk.rs", "log/reserve.rs", "other_voters.rs", "seat.rs", "simulation/chance.rs"}),
    ("blocking work of consensus goes one way, which a simulation replaces", "consensus/src",
     r"\bspawn_blocking\b", {"blocking.rs"}),
    ("the mesh touches no file", "mesh/src", r"\b(std|tokio|rustix)::fs\b", set()),
    ("the portal touches no file and no process", "relay/portal/src",
     r"\b(std|tokio|rustix)::(fs|process)\b", set()),
    ("signatures are verified strictly, in one place", "consensus/model/src", r"\.verify_strict\(", {"signing/dsse.rs"}),
]


# Crates in which no circle of imports leads out of a folder: what is used does not know who uses it.
NO_CIRCLES = ["agent/src", "agent/cli/src", "agent/client/src", "agent/exec/src", "consensus/model/src", "relay/src", "relay/portal/src"]

# `use a::{b, c::D}`, and paths in the code.
USE = re.compile(r"(?ms)^[ \t]*(?:pub(?:\([\w: ]+\))? )?use ([^;]+);")
PATH = re.compile(r"\b(?:crate|super)(?:::\w+)+")


def cargo(*args):
    out = subprocess.run(["cargo", "--quiet", *args], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if out.returncode != 0:
        sys.exit(f"layers: cargo {' '.join(args)} failed")
    return out.stdout


def matches(name, words):
    return any(name == w or (w.endswith("*") and name.startswith(w[:-1])) for w in words)


def tree(crate):
    """Every crate below this one that ends up in its program, and what leads to it."""
    out = cargo("tree", "--locked", "-p", crate, "-e", "normal,no-proc-macro", "--prefix", "depth", "-f", " {p}")
    path, found = [], {}
    for line in out.splitlines():
        depth, name = line.split()[:2]
        del path[int(depth):]
        path.append(name)
        found.setdefault(name, " > ".join(path))
    found.pop(crate, None)
    return found


def code(path):
    """A file's code: without comments, and without the tests at its end."""
    text = re.split(r"\n#\[cfg\(test\)\]\n(?:pub\(crate\) )?mod \w+ \{", path.read_text(encoding="utf-8"))[0]
    return re.sub(r"(?m)^\s*//.*$|\s//.*$", "", text)


def is_test(path):
    return path.name == "tests.rs" or path.name.endswith("_tests.rs") or "tests" in path.parts


def used_paths(tree, before=""):
    """Every path in a use tree: `a::{b, c::D}` has `a::b` and `a::c::D`."""
    head, brace, inner = tree.partition("{")
    if not brace:
        return [before + tree.split(" as ")[0].strip()]
    paths, depth, part = [], 0, ""
    for char in inner.rstrip().removesuffix("}") + ",":
        depth += (char == "{") - (char == "}")
        if char == "," and depth == 0:
            paths += used_paths(part.strip(), before + head.strip()) if part.strip() else []
            part = ""
        else:
            part += char
    return paths


def imports(folder):
    """Which modules of a crate each one names, without tests and the crate's root."""
    texts = {}
    for path in sorted((ROOT / folder).rglob("*.rs")):
        local = path.relative_to(ROOT / folder)
        parts = local.with_suffix("").parts
        if not is_test(local) and parts not in {("lib",), ("main",)} and parts[0] != "bin":
            texts[parts[:-1] if parts[-1] == "mod" else parts] = code(path)
    graph = {}
    for module, text in texts.items():
        paths = [path for found in USE.finditer(text) for path in used_paths(found.group(1))]
        named = set()
        for path in paths + PATH.findall(text):
            names = path.split("::")
            if names[0] == "crate":
                target = names[1:]
            elif names[0] == "super":
                up = sum(1 for name in names if name == "super")
                target = [*module[: len(module) - up], *names[up:]]
            else:
                target = [*module, *names]
            while target and tuple(target) not in texts:
                target = target[:-1]
            if target and tuple(target) != module:
                named.add(tuple(target))
        graph[module] = named
    return graph


def circles(graph):
    """Groups of modules that all lead to one another."""
    def reached(start):
        seen, open_ = set(), [start]
        while open_:
            for module in graph[open_.pop()] - seen:
                seen.add(module)
                open_.append(module)
        return seen

    below = {module: reached(module) for module in graph}
    groups = {frozenset(other for other in below[module] if module in below[other]) for module in graph}
    return [group for group in groups if len(group) > 1]


def main():
    broken, rules = [], 0
    packages = {p["name"]: p for p in json.loads(cargo("metadata", "--locked", "--no-deps", "--format-version", "1"))["packages"]}

    for name in sorted(packages.keys() | NEVER.keys()):
        rules += 2
        if name not in NEVER:
            broken.append(f"{name} is in the workspace, and .ci/layers.py has no rule for it")
        elif name not in packages:
            broken.append(f"{name} has a rule, and is not in the workspace")
        else:
            for below, way in tree(name).items():
                if matches(below, NEVER[name]):
                    broken.append(f"{name} must never import {below}: {way}")

    for name, package in packages.items():
        rules += 1
        if package["license"] != "Apache-2.0":
            broken.append(f"{name}: its manifest must say license Apache-2.0")
        for dependency in package["dependencies"]:
            owner = ONLY.get(dependency["name"], name)
            if owner != name:
                broken.append(f"{name} names {dependency['name']}, which only {owner} may")
    rules += len(ONLY)

    for why, folder, pattern, allowed in PLACES:
        rules += 1
        for path in sorted((ROOT / folder).rglob("*.rs")):
            local = path.relative_to(ROOT / folder)
            if str(local) in allowed or is_test(local):
                continue
            for found in re.finditer(pattern, code(path)):
                broken.append(f"{folder}/{local}: {found.group(0)}: {why}")

    for folder in NO_CIRCLES:
        rules += 1
        graph = imports(folder)
        # Files beside lib.rs are one folder; a module that has a folder is part of it.
        # The executor's folders only group its operations, so there the rule holds one level deeper.
        depth = 2 if folder == "agent/exec/src" else 1
        rooms = {module[:depth] for module in graph if len(module) > depth}
        for group in circles(graph):
            if len({module[:depth] if module[:depth] in rooms else module[: depth - 1] for module in group}) > 1:
                names = ", ".join(sorted("::".join(module) for module in group))
                broken.append(f"{folder}: a circle of imports leads out of its folder: {names}")

    for line in broken:
        print(f"layers: {line}", file=sys.stderr)
    if broken:
        sys.exit(1)
    print(f"layers: {rules} rules hold")


if __name__ == "__main__":
    main()
