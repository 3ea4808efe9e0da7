#!/usr/bin/env python3
"""Runs the suites of `.config/suites.ini`, and prints on which commit each passed: `just test-all`.

A suite that has passed on this very tree, with the same inputs, is not run again, so a second call goes on where the
first one stopped. Verdicts and logs are kept in `target/test-all`. The exit code is 0 only if every suite that was
asked for has passed, whole, on this tree; 1 if one has not; 2 for a wrong call; 130 after an interruption.
"""

from __future__ import annotations

import argparse
import configparser
import contextlib
import dataclasses
import fcntl
import hashlib
import json
import os
import pathlib
import signal
import subprocess
import sys
import time
from collections.abc import Iterator

ROOT = pathlib.Path(__file__).resolve().parent.parent
STATE = ROOT / "target/test-all"
RESULTS = STATE / "results.json"
# Variables that reach every suite: they say where things lie and how they are built, not what is tested.
OF_THE_MACHINE = ("QB_LAB_CACHE", "QB_LAB_DIR", "QB_LAB_MIRROR", "QB_LAB_SAVE", "QB_PACKAGES_FROM")
# Lines of its log that a failed suite shows.
TAIL = 30

PASSED, FAILED, INCOMPLETE, SKIPPED, INTERRUPTED = "passed", "failed", "incomplete", "skipped", "interrupted"


class UsageError(Exception):
    """What the caller has to correct; the message says how."""


@dataclasses.dataclass(frozen=True)
class Suite:
    """A recipe, what it cannot run without (`root`, variables), and the variables that it can do without."""

    name: str
    needs: tuple[str, ...] = ()
    uses: tuple[str, ...] = ()

    def variables(self) -> dict[str, str]:
        """Those of its own variables that are set."""
        return {name: os.environ[name] for name in self.needs + self.uses if name != "root" and os.environ.get(name)}

    def missing(self) -> list[str]:
        """What it needs and does not have."""
        have = [*self.variables(), *(["root"] if os.geteuid() == 0 else [])]
        return [need for need in self.needs if need not in have]


@dataclasses.dataclass(frozen=True)
class Tree:
    """A commit, and a sum of what differs from it in the files; the sum is empty if nothing does."""

    commit: str
    changes: str = ""

    def label(self) -> str:
        """Its short name."""
        return self.commit[:8] + ("+dirty" if self.changes else "")


@dataclasses.dataclass(frozen=True)
class Result:
    """The last run of a suite. `failures` counts the runs that failed on that tree; `last_passed` is a tree's label."""

    verdict: str
    tree: Tree
    seconds: float = 0
    inputs: dict[str, str] = dataclasses.field(default_factory=dict)
    notes: list[str] = dataclasses.field(default_factory=list)
    failures: int = 0
    last_passed: str = ""

    def is_current(self, suite: Suite, tree: Tree) -> bool:
        """Whether it says something about this tree with the inputs that the suite would get now."""
        return self.tree == tree and self.inputs == suite.variables()


def read_suites() -> list[Suite]:
    """All suites, in the order in which they run."""
    table = configparser.ConfigParser(interpolation=None)
    try:
        table.read_string((ROOT / ".config/suites.ini").read_text(encoding="utf-8"))
        return [Suite(name, **{key: tuple(v.split()) for key, v in table[name].items()}) for name in table.sections()]
    except (configparser.Error, TypeError) as error:
        raise UsageError(f"correct .config/suites.ini, whose keys are needs and uses: {error}") from error


def git(*arguments: str) -> bytes:
    """What git prints."""
    ran = subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, check=False)
    if ran.returncode != 0:
        raise UsageError(f"verdicts belong to commits, so run this in a git clone: {ran.stderr.decode().strip()}")
    return ran.stdout


def current_tree() -> Tree:
    """The tree as it is now, with the files that git neither tracks nor ignores."""
    changes = git("diff", "--binary", "--no-ext-diff", "HEAD")
    for name in filter(None, git("ls-files", "-z", "--others", "--exclude-standard").split(b"\0")):
        path = ROOT / os.fsdecode(name)
        changes += name + hashlib.sha256(path.read_bytes() if path.is_file() else b"").digest()
    return Tree(git("rev-parse", "HEAD").decode().strip(), hashlib.sha256(changes).hexdigest() if changes else "")


def load() -> dict[str, Result]:
    """The results of earlier calls, by suite."""
    try:
        stored = json.loads(RESULTS.read_text(encoding="utf-8"))
        return {name: Result(**{**result, "tree": Tree(**result["tree"])}) for name, result in stored.items()}
    except FileNotFoundError:
        return {}
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        raise UsageError(f"{RESULTS} is damaged ({error}): delete it, and all suites run again") from error


def store(results: dict[str, Result]) -> None:
    """Replaces the file of results in one step."""
    new = RESULTS.with_suffix(".new")
    with new.open("w", encoding="utf-8") as file:
        json.dump({name: dataclasses.asdict(result) for name, result in results.items()}, file, indent=1)
        file.flush()
        os.fsync(file.fileno())
    new.replace(RESULTS)


def due(suites: list[Suite], results: dict[str, Result], tree: Tree) -> list[Suite]:
    """The suites that still have to run: first those without a verdict for this tree, then those that failed on it."""

    def verdict(suite: Suite) -> str | None:
        result = results.get(suite.name)
        return result.verdict if result and result.is_current(suite, tree) else None

    return sorted((s for s in suites if verdict(s) not in (PASSED, INCOMPLETE)), key=lambda s: verdict(s) == FAILED)


def execute(suite: Suite, log: pathlib.Path, skipped: pathlib.Path) -> int | None:
    """Runs a suite's recipe, and returns its exit code; None if this program was asked to end meanwhile."""
    environment = {k: v for k, v in os.environ.items() if not k.startswith("QB_") or k in OF_THE_MACHINE}
    environment.update(suite.variables(), QB_SKIPPED=str(skipped))
    with log.open("wb") as output:
        child = subprocess.Popen(
            ["just", suite.name],
            cwd=ROOT,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
    is_interrupted = False
    while True:
        try:
            code = child.wait()
            return None if is_interrupted else code
        except KeyboardInterrupt:
            # The suite gets to remove its laboratory; a second signal does not wait for that.
            with contextlib.suppress(ProcessLookupError):
                os.killpg(child.pid, signal.SIGKILL if is_interrupted else signal.SIGINT)
            is_interrupted = True


def run(suite: Suite, results: dict[str, Result]) -> Result:
    """Runs one suite if it can run, and stores its result."""
    tree, before = current_tree(), results.get(suite.name)
    result = Result(
        INTERRUPTED,
        tree,
        inputs=suite.variables(),
        failures=before.failures if before and before.tree == tree else 0,
        last_passed=before.last_passed if before else "",
    )
    if suite.missing():
        result = dataclasses.replace(result, verdict=SKIPPED, notes=[f"it needs {' and '.join(suite.missing())}"])
    else:
        # What stays if this program is killed.
        store({**results, suite.name: result})
        log, skipped = STATE / f"{suite.name}.log", STATE / f"{suite.name}.skipped"
        skipped.write_bytes(b"")
        print(f"test-all: {suite.name} runs; its log is {log.relative_to(ROOT)}", flush=True)
        begun = time.monotonic()
        code = execute(suite, log, skipped)
        notes = sorted(set(filter(None, skipped.read_text(encoding="utf-8", errors="replace").splitlines())))
        result = judge(dataclasses.replace(result, seconds=time.monotonic() - begun, notes=notes), code, current_tree())
        if result.verdict == FAILED:
            print("\n".join(log.read_text(encoding="utf-8", errors="replace").splitlines()[-TAIL:]))
    print(f"test-all: {suite.name} {result.verdict}", flush=True)
    results[suite.name] = result
    store(results)
    return result


def judge(result: Result, code: int | None, after: Tree) -> Result:
    """The verdict of a run that ended with this exit code, by its notes and the tree as it is afterwards."""
    if code is None:
        return result
    if code != 0:
        return dataclasses.replace(result, verdict=FAILED, failures=result.failures + 1)
    if after != result.tree:
        # What it tested is neither of the two trees.
        mixed = Tree(result.tree.commit, "changed meanwhile")
        return dataclasses.replace(result, verdict=INCOMPLETE, tree=mixed, notes=["files changed while it ran"])
    if result.notes:
        return dataclasses.replace(result, verdict=INCOMPLETE)
    return dataclasses.replace(result, verdict=PASSED, last_passed=result.tree.label())


def row(suite: Suite, result: Result | None, tree: Tree) -> list[str]:
    """A suite's cells: name, minutes, verdict, commit."""
    if result is None:
        return [suite.name, "", "not run", ""]
    verdict, commit = result.verdict, result.tree.label()
    if verdict == PASSED and result.failures:
        verdict += f" after {result.failures} failed"
    if result.tree.commit != tree.commit:
        commit += " (another commit)"
    elif result.tree != tree:
        commit += " (other files)"
    elif not result.is_current(suite, tree):
        commit += " (other inputs)"
    if result.verdict != PASSED and result.last_passed:
        commit += f"; last passed on {result.last_passed}"
    return [suite.name, f"{result.seconds / 60:.1f}" if result.seconds else "", verdict, commit]


def has_passed(suite: Suite, results: dict[str, Result], tree: Tree) -> bool:
    """Whether a suite has passed on this tree."""
    result = results.get(suite.name)
    return result is not None and result.verdict == PASSED and result.is_current(suite, tree)


def table(suites: list[Suite], results: dict[str, Result], tree: Tree) -> str:
    """The table of all suites, with what each left out below it."""
    rows = [["suite", "minutes", "verdict", "commit"], *(row(s, results.get(s.name), tree) for s in suites)]
    known = [(suite.name, results[suite.name]) for suite in suites if suite.name in results]
    minutes, passed = sum(r.seconds for _, r in known) / 60, sum(has_passed(s, results, tree) for s in suites)
    rows.append(["all", f"{minutes:.1f}", f"{passed} of {len(suites)} passed", tree.label()])
    first, second, third = (max(len(cells[column]) for cells in rows) for column in range(3))
    lines = [f"{a:{first}}  {b:>{second}}  {c:{third}}  {d}".rstrip() for a, b, c, d in rows]
    return "\n".join(lines + [f"{name}: {note}" for name, result in known for note in result.notes])


@contextlib.contextmanager
def alone() -> Iterator[None]:
    """Keeps a second run out: suites share ports and laboratories."""
    STATE.mkdir(parents=True, exist_ok=True)
    with (STATE / "lock").open("w", encoding="utf-8") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            raise UsageError("another run goes on in this tree: wait for it, or look at it with --table") from error
        yield


def run_all(chosen: list[Suite], again: bool) -> bool:
    """Runs the suites that are due, or all of them. Returns whether it came to their end."""
    with alone():
        results = load()
        suites = chosen if again else due(chosen, results, current_tree())
        try:
            return all(run(suite, results).verdict != INTERRUPTED for suite in suites)
        except KeyboardInterrupt:
            return False


def main() -> int:
    """Does what the arguments ask for, and returns the exit code."""
    parser = argparse.ArgumentParser(prog="just test-all", description=__doc__)
    parser.add_argument("suites", nargs="*", metavar="SUITE", help="only these; by default all")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--table", action="store_true", help="run nothing, and print the table")
    mode.add_argument("--again", action="store_true", help="also run the suites that have passed on this tree")
    arguments = parser.parse_args()
    suites = read_suites()
    names = [suite.name for suite in suites]
    for name in arguments.suites:
        if name not in names:
            raise UsageError(f"there is no suite {name}: choose from {', '.join(names)}")
    chosen = [suite for suite in suites if suite.name in (arguments.suites or names)]
    # Under `nohup`, hanging up stays ignored.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)
    is_whole = arguments.table or run_all(chosen, arguments.again)
    results, tree = load(), current_tree()
    print(table(suites, results, tree))
    if not is_whole:
        return 130
    return 0 if all(has_passed(suite, results, tree) for suite in chosen) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except UsageError as problem:
        print(f"test-all: {problem}", file=sys.stderr)
        sys.exit(2)
