"""The suites of `.config/suites.ini`, and which of them may run at the same time."""

from __future__ import annotations

import configparser
import dataclasses
import math
import os
import pathlib

ROOT = pathlib.Path(__file__).resolve().parent.parent
# The levels of the suites that each command runs.
LEVELS = {"ci": ("ci",), "all": ("ci", "all"), "long": ("long",)}
# Bytes of memory that suites need for each core that they keep busy.
MEMORY_PER_CORE = 6 << 30


class UsageError(Exception):
    """What the caller has to correct; the message says how."""


@dataclasses.dataclass(frozen=True)
class Suite:
    """A recipe and its entry in `.config/suites.ini`, which explains the fields."""

    name: str
    level: str = "all"
    cores: float = math.inf
    needs: tuple[str, ...] = ()
    uses: tuple[str, ...] = ()
    after: tuple[str, ...] = ()
    locks: tuple[str, ...] = ()

    def variables(self) -> dict[str, str]:
        """Those of its own variables that are set."""
        return {name: os.environ[name] for name in self.needs + self.uses if name != "root" and os.environ.get(name)}

    def missing(self) -> list[str]:
        """What it needs and does not have."""
        have = [*self.variables(), *(["root"] if os.geteuid() == 0 else [])]
        return [need for need in self.needs if need not in have]


def read_suites() -> list[Suite]:
    """All suites, in the order in which they start. Raises `UsageError` for a mistake in the file."""
    table, suites = configparser.ConfigParser(interpolation=None), []
    scalars = {"level": str, "cores": float}
    try:
        table.read_string((ROOT / ".config/suites.ini").read_text(encoding="utf-8"))
        for name in table.sections():
            fields = {key: scalars[key](v) if key in scalars else tuple(v.split()) for key, v in table[name].items()}
            suite = Suite(name, **fields)
            if suite.level not in LEVELS:
                raise ValueError(f"the level of {name} must be one of {', '.join(LEVELS)}")
            if not set(suite.after) <= {earlier.name for earlier in suites}:
                raise ValueError(f"{name} can run only after suites that stand above it")
            suites.append(suite)
    except (configparser.Error, TypeError, ValueError) as error:
        raise UsageError(f"correct .config/suites.ini: {error}") from error
    return suites


def with_prerequisites(suites: list[Suite], names: list[str]) -> list[Suite]:
    """The named suites, and all that they run after."""
    wanted = set(names)
    for suite in reversed(suites):
        if suite.name in wanted:
            wanted.update(suite.after)
    return [suite for suite in suites if suite.name in wanted]


def usable_cores() -> float:
    """How many cores suites may keep busy on this machine: all for which it has the memory."""
    return min(len(os.sched_getaffinity(0)), os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / MEMORY_PER_CORE)


def next_suite(waiting: list[Suite], running: list[Suite], cores: float) -> Suite | None:
    """The first suite that may start now. One that wants more cores than there are gets all of them."""
    unfinished = {suite.name for suite in waiting + running}
    locked = {lock for suite in running for lock in suite.locks}
    for suite in waiting:
        fits = round(sum(min(one.cores, cores) for one in [*running, suite]) - cores, 3) <= 0
        if fits and unfinished.isdisjoint(suite.after) and locked.isdisjoint(suite.locks):
            return suite
    return None
