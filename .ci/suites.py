#!/usr/bin/env python3
"""Runs suites of `.config/suites.ini` side by side, and prints on which commit each passed.

A suite that has passed on this very tree, with the same inputs, is not run again, so a second call goes on where the
first one stopped. Verdicts and logs are kept in `target/test-all`. The exit code is 0 only if every suite that was
asked for has passed, whole, on this tree; 1 if one has not; 2 for a wrong call; 130 after an interruption.
"""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import fcntl
import os
import pathlib
import signal
import subprocess
import sys
import time
from collections.abc import Iterator

import suite_plan as plan
import suite_results as verdicts
from suite_plan import ROOT, Suite, UsageError
from suite_results import FAILED, INCOMPLETE, INTERRUPTED, PASSED, SKIPPED, STATE, Result

# Variables that reach every suite: they say where things lie and how they are built, not what is tested.
OF_THE_MACHINE = ("QB_LAB_CACHE", "QB_LAB_DIR", "QB_LAB_MIRROR", "QB_LAB_SAVE", "QB_PACKAGES_FROM")
# Lines of its log that a failed or interrupted suite shows. CI keeps no other record.
TAIL = 400 if os.environ.get("CI") else 30


def use_idle_time() -> None:
    """Lets this process and its children run only when no other one wants the processor."""
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    # Where the kernel groups processes by session, the group needs a low priority, too.
    with contextlib.suppress(OSError):
        pathlib.Path("/proc/self/autogroup").write_text("19", encoding="utf-8")


class Run:
    """One call's suites while they run. Each change of a result is stored at once."""

    def __init__(self, results: dict[str, Result]) -> None:
        self.results = results
        self.running: dict[Suite, subprocess.Popen[bytes]] = {}
        # Results of prerequisites that run again only to check what they made. The table keeps their minutes.
        self.first_runs: dict[str, Result] = {}
        self.is_interrupted = False

    def record(self, suite: Suite, result: Result, news: str) -> None:
        """Stores a result, and prints the news."""
        self.results[suite.name] = result
        verdicts.store(self.results)
        print(f"{time.strftime('%T')} {suite.name} {news}", flush=True)

    def start(self, suite: Suite) -> None:
        """Starts a suite's recipe, or records why it cannot run."""
        tree, before = verdicts.current_tree(), self.results.get(suite.name)
        # This verdict stays if this program is killed.
        result = Result(
            INTERRUPTED,
            tree,
            inputs=suite.variables(),
            failures=before.failures if before and before.tree == tree else 0,
            last_passed=before.last_passed if before else "",
            begun=time.time(),
        )
        missing = suite.missing() + [n for n in suite.after if self.results[n].verdict not in (PASSED, INCOMPLETE)]
        if missing:
            notes = [f"it needs {' and '.join(missing)}"]
            self.record(suite, dataclasses.replace(result, verdict=SKIPPED, notes=notes), SKIPPED)
            return
        log, skipped = STATE / f"{suite.name}.log", STATE / f"{suite.name}.skipped"
        skipped.write_bytes(b"")
        self.record(suite, result, f"runs; its log is {log.relative_to(ROOT)}")
        environment = {k: v for k, v in os.environ.items() if not k.startswith("QB_") or k in OF_THE_MACHINE}
        with log.open("wb") as output:
            self.running[suite] = subprocess.Popen(
                ["just", suite.name],
                cwd=ROOT,
                env={**environment, **suite.variables(), "QB_SKIPPED": str(skipped), "CARGO_TERM_COLOR": "never"},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                start_new_session=True,
                preexec_fn=None if suite.cores else use_idle_time,
            )

    def finish(self, suite: Suite) -> None:
        """Records the verdict of a suite whose recipe has ended."""
        code, result = self.running.pop(suite).returncode, self.results[suite.name]
        log, noted = ((STATE / f"{suite.name}.{end}").read_text("utf-8", "replace") for end in ("log", "skipped"))
        notes = sorted(set(filter(None, noted.splitlines())))
        passed, skipped = verdicts.count(log, notes)
        seconds = time.time() - result.begun
        result = dataclasses.replace(result, seconds=seconds, notes=notes, passed=passed, skipped=skipped)
        result = verdicts.judge(result, None if self.is_interrupted else code, verdicts.current_tree())
        if (first := self.first_runs.get(suite.name)) and first.seconds > seconds:
            result = dataclasses.replace(result, begun=first.begun, seconds=first.seconds)
        # CI's time limit interrupts a suite, and only the log tells a slow one from one that hangs.
        if result.verdict in (FAILED, INTERRUPTED):
            print("\n".join(log.splitlines()[-TAIL:]))
        self.record(suite, result, result.verdict)

    def interrupt(self, *_: object) -> None:
        """Ends the suites. A second signal kills them."""
        for child in self.running.values():
            with contextlib.suppress(ProcessLookupError):
                os.killpg(child.pid, signal.SIGKILL if self.is_interrupted else signal.SIGINT)
        self.is_interrupted = True

    def run(self, waiting: list[Suite], cores: float) -> None:
        """Runs suites until all have ended, or until a signal has ended those that ran."""
        # Under `nohup`, hanging up stays ignored.
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:
                signal.signal(number, self.interrupt)
        while True:
            if not self.is_interrupted and (suite := plan.next_suite(waiting, list(self.running), cores)):
                waiting.remove(suite)
                self.start(suite)
                if self.is_interrupted and suite in self.running:
                    # The signal came while it started.
                    os.killpg(self.running[suite].pid, signal.SIGINT)
            elif self.running:
                pid, status = os.wait()
                for suite, child in list(self.running.items()):
                    if child.pid == pid:
                        child.returncode = os.waitstatus_to_exitcode(status)
                        self.finish(suite)
            else:
                return


def remove_laboratories(since: float) -> None:
    """Destroys the laboratories that tests have made since a time, in seconds since 1970, and that no test holds.

    A signal ends a test at once, and its hosts would go on running.
    """
    for folder in pathlib.Path(os.environ.get("QB_LAB_DIR", ROOT / "target/lab")).glob("t-*"):
        lock = folder.with_suffix(".lock")
        if not folder.is_dir() or not lock.exists() or folder.stat().st_mtime < since:
            continue
        with lock.open("rb") as held:
            try:
                fcntl.flock(held, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                print(f"the laboratory {folder.name} is in use, and stays", flush=True)
                continue
        subprocess.run([ROOT / "target/debug/qb-lab", "--lab", folder.name, "destroy"], check=False)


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


def parse() -> argparse.Namespace:
    """The arguments of this call."""
    parser = argparse.ArgumentParser(prog="just test-all", description=__doc__)
    parser.add_argument("suites", nargs="*", metavar="SUITE", help="only these; by default all of the level")
    parser.add_argument("--level", choices=plan.LEVELS, default="all", help="those of CI, of test-all or of test-long")
    parser.add_argument("--cores", type=float, default=plan.usable_cores(), help="keep at most so many busy")
    parser.add_argument("--allow-skipped", action="store_true", help="do not fail because a test lacked its input")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--table", action="store_true", help="run nothing, and print the table")
    mode.add_argument("--again", action="store_true", help="also run the suites that have passed on this tree")
    arguments = parser.parse_args()
    if not arguments.cores > 0:
        parser.error("--cores must be more than 0")
    return arguments


def main() -> int:
    """Does what the arguments ask for, and returns the exit code."""
    arguments, suites = parse(), plan.read_suites()
    names = [suite.name for suite in suites]
    for name in arguments.suites:
        if name not in names:
            raise UsageError(f"there is no suite {name}: choose from {', '.join(names)}")
    of_level = [suite.name for suite in suites if suite.level in plan.LEVELS[arguments.level]]
    chosen = plan.with_prerequisites(suites, arguments.suites or of_level)
    with contextlib.nullcontext() if arguments.table else alone():
        run = Run(verdicts.load())
        if not arguments.table:
            due = list(chosen) if arguments.again else verdicts.due(chosen, run.results, verdicts.current_tree())
            # Another build may have replaced what the prerequisites made. They are quick if it has not.
            again = [s for s in plan.with_prerequisites(suites, [suite.name for suite in due]) if s not in due]
            run.first_runs = {suite.name: run.results[suite.name] for suite in again}
            begun = time.time()
            run.run(again + due, arguments.cores)
            if run.is_interrupted:
                remove_laboratories(begun)
    tree = verdicts.current_tree()
    print(verdicts.table([s for s in suites if s in chosen or s.name in of_level], run.results, tree))
    current = [result for s in chosen if (result := run.results.get(s.name)) and result.is_current(s, tree)]
    print(verdicts.totals(current))
    if run.is_interrupted:
        return 130
    accepted = (PASSED, INCOMPLETE) if arguments.allow_skipped else (PASSED,)
    return 0 if sum(result.verdict in accepted for result in current) == len(chosen) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except UsageError as problem:
        print(f"test-all: {problem}", file=sys.stderr)
        sys.exit(2)
