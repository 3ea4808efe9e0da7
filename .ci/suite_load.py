"""Measures what the machine has to spare for a further suite: cores and disk."""

from __future__ import annotations

import collections
import os
import pathlib
import shutil

# Seconds over which the load is averaged. A laboratory needs about that long to get busy.
WINDOW = 45
# Bytes by which the disk may still fill: a further laboratory, and one that is still growing.
DISK_MARGIN = 2 * (7 << 30)
# Hosts report this machine's disk as their own, and from this share on an alert fails their tests.
DISK_ALERT = 0.9


def has_disk_for_more(used: int, free: int) -> bool:
    """Whether a disk with these bytes has room for a further laboratory."""
    return used + DISK_MARGIN < DISK_ALERT * (used + free)


def disk_usage(folder: pathlib.Path) -> tuple[int, int]:
    """The used and the available bytes of the disk on which a folder lies, or would be made."""
    usage = shutil.disk_usage(next(path for path in [folder, *folder.parents] if path.exists()))
    return usage.used, usage.free


def idle_seconds() -> float:
    """Seconds since boot for which this process's cores ran nothing, or only programs of low priority."""
    cores = {f"cpu{number}" for number in os.sched_getaffinity(0)}
    rows = (line.split() for line in pathlib.Path("/proc/stat").read_text(encoding="ascii").splitlines())
    # The columns are the core, and its ticks in user mode, with low priority, in the kernel and idle.
    return sum(int(row[2]) + int(row[4]) for row in rows if row[0] in cores) / os.sysconf("SC_CLK_TCK")


class IdleCores:
    """The average number of unused cores over the last `WINDOW` seconds."""

    def __init__(self) -> None:
        self.samples: collections.deque[tuple[float, float]] = collections.deque()

    def restart(self) -> None:
        """Forgets the past. Call it when a suite starts, whose load is not in the samples."""
        self.samples.clear()

    def add(self, now: float, idle: float) -> float:
        """Takes a time and `idle_seconds` at that time. Returns the average, or 0 before a whole window has passed."""
        self.samples.append((now, idle))
        while len(self.samples) > 1 and now - self.samples[1][0] >= WINDOW:
            self.samples.popleft()
        since, before = self.samples[0]
        return (idle - before) / (now - since) if now - since >= WINDOW else 0
