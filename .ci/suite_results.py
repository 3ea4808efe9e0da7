"""The verdicts of suites: on which tree each ran, how they are stored, and their table."""

from __future__ import annotations

import dataclasses
import hashlib
import json
import os
import re
import subprocess

from suite_plan import ROOT, Suite, UsageError

STATE = ROOT / "target/test-all"
RESULTS = STATE / "results.json"
# The closing lines of libtest, of nextest and of Python's unittest, each with its number of passed tests.
CLOSING = re.compile(r"(?m)^test result: \w+\. (\d+) passed|^ *Summary .* run: (\d+) passed|^Ran (\d+) test.*\n\nOK$")

PASSED, FAILED, INCOMPLETE, SKIPPED, INTERRUPTED = "passed", "failed", "incomplete", "skipped", "interrupted"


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
    # Tests, as `count` returns them.
    passed: int = 0
    skipped: int = 0
    # Its start, in seconds since 1970.
    begun: float = 0

    def is_current(self, suite: Suite, tree: Tree) -> bool:
        """Whether it says something about this tree with the inputs that the suite would get now."""
        return self.tree == tree and self.inputs == suite.variables()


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


def count(log: str, notes: list[str]) -> tuple[int, int]:
    """How many tests passed whole, and how many tests or checks left something out.

    The Rust harness cannot skip a test that has started, and counts it as passed. Its note begins with `test NAME: `.
    """
    skipped = {note.split(": ")[0] for note in notes}
    ended = sum(int("".join(numbers)) for numbers in CLOSING.findall(log))
    return max(0, ended - sum(name.startswith("test ") for name in skipped)), len(skipped)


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
    """A suite's cells: name, minutes, verdict, commit, tests."""
    if result is None:
        return [suite.name, "", "not run", "", ""]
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
    tests = ", ".join(f"{n} {word}" for n, word in [(result.passed, PASSED), (result.skipped, SKIPPED)] if n)
    return [suite.name, f"{result.seconds / 60:.1f}" if result.seconds else "", verdict, commit, tests]


def elapsed(results: list[Result]) -> float:
    """The seconds during which at least one of these suites ran."""
    total = end = 0.0
    for result in sorted(results, key=lambda result: result.begun):
        total += max(0, result.begun + result.seconds - max(end, result.begun))
        end = max(end, result.begun + result.seconds)
    return total


def has_passed(suite: Suite, results: dict[str, Result], tree: Tree) -> bool:
    """Whether a suite has passed on this tree."""
    result = results.get(suite.name)
    return result is not None and result.verdict == PASSED and result.is_current(suite, tree)


def table(suites: list[Suite], results: dict[str, Result], tree: Tree) -> str:
    """The table of all suites, with what each left out below it."""
    rows = [["suite", "minutes", "verdict", "commit", "tests"], *(row(s, results.get(s.name), tree) for s in suites)]
    known = [(suite.name, results[suite.name]) for suite in suites if suite.name in results]
    minutes, passed = elapsed([r for _, r in known]) / 60, sum(has_passed(s, results, tree) for s in suites)
    rows.append(["all", f"{minutes:.1f}", f"{passed} of {len(suites)} passed", tree.label(), ""])
    first, second, third, fourth = (max(len(cells[column]) for cells in rows) for column in range(4))
    lines = [f"{a:{first}}  {b:>{second}}  {c:{third}}  {d:{fourth}}  {e}".rstrip() for a, b, c, d, e in rows]
    return "\n".join(lines + [f"{name}: {note}" for name, result in known for note in result.notes])


def totals(results: list[Result]) -> str:
    """One line for the tests of these runs. A suite that failed, or that could not start, counts as one."""
    failed = sum(result.verdict == FAILED for result in results)
    skipped = sum(result.skipped + (result.verdict == SKIPPED) for result in results)
    return f"{sum(result.passed for result in results)} passed, {failed} failed, {skipped} skipped"
