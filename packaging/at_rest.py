#!/usr/bin/env python3
"""Records and checks the linker scripts that put the functions which run at rest side by side. See packaging/README.md.

`record` sets a breakpoint at each function of running processes and notes which are reached. That needs root and
x86-64, and is for a laboratory only: a process whose recording is killed crashes. `check` only reads files.
"""

from __future__ import annotations

import argparse
import bisect
import concurrent.futures
import contextlib
import ctypes
import itertools
import os
import re
import signal
import struct
import subprocess
import time
from pathlib import Path

#: Bytes of unused code that may be taken in to save one pattern. More gives a shorter list, and takes more memory.
PATTERN_BYTES = 1000
#: Fewest bytes of code that a list must match, for each of its patterns. A new list matches about ten times as much.
LEAST_BYTES_PER_PATTERN = 100
#: The sections of a program for the listed functions, and for those that the compiler takes for rare.
LISTED, RARE = ".text.rest", ".text.rare"
#: The flag of an ELF section that holds code.
EXECUTABLE = 4
#: Requests of ptrace, its option to follow new threads, and the flag of waitpid for all threads.
CONTINUE, GET_REGISTERS, SET_REGISTERS, SEIZE, INTERRUPT = 7, 12, 13, 0x4206, 0x4207
TRACE_CLONE, ALL_THREADS = 8, 0x40000000
#: How many registers ptrace reads, and which is the instruction pointer.
REGISTERS, POINTER = 27, 16
BREAKPOINT = 0xCC

#: The name and the size in bytes of each function, by its address.
Functions = dict[int, tuple[str, int]]


def pattern(symbol: str) -> str:
    """A v0 symbol with wildcards for what changes between builds: hashes of crates, and offsets behind them."""
    symbol = re.sub(r"Cs[0-9A-Za-z]{8,11}_", "Cs*_", symbol)
    return re.sub(r"B([0-9A-Za-z]{1,3})_", lambda offset: f"B{'?' * len(offset[1])}_", symbol)


def functions(program: str) -> Functions:
    """The Rust functions of a program, each with the pattern of its name."""
    found = {}
    for line in subprocess.check_output(["nm", "--defined-only", "--print-size", program], text=True).splitlines():
        match = re.match(r"(\w+) (\w+) [tT] (_R\w+)", line)
        if match:
            found[int(match[1], 16)] = (pattern(match[3]), int(match[2], 16))
    if not found:
        raise SystemExit(f"{program} has no symbols: build it as packaging/README.md says")
    return found


def ptrace(request: int, thread: int, data: object = 0) -> None:
    """Makes one request. Raises OSError if it fails."""
    call = ctypes.CDLL(None, use_errno=True).ptrace
    call.argtypes = [ctypes.c_long, ctypes.c_long, ctypes.c_void_p, ctypes.c_void_p]
    if call(request, thread, None, data) < 0:
        raise OSError(ctypes.get_errno(), f"cannot trace thread {thread}")


def code_sections(program: str) -> dict[str, tuple[int, bytes]]:
    """The address and the bytes of each section with code, by its name. Stripping a program changes none of them."""
    data = Path(program).read_bytes()
    if data[:6] != b"\x7fELF\x02\x01":
        raise SystemExit(f"{program} is not a 64-bit little-endian ELF file: name a program that was built for Linux")
    table, size, count, names = struct.unpack_from("<Q10xHHH", data, 0x28)
    # Of each section: where its name begins, its flags, its address, where it is in the file, and its length.
    headers = [struct.unpack_from("<I4xQQQQ", data, table + index * size) for index in range(count)]
    found = {}
    for name, flags, address, start, length in headers:
        if flags & EXECUTABLE:
            first = headers[names][3] + name
            found[data[first : data.index(0, first)].decode()] = (address, data[start : start + length])
    return found


def seize(process: Path) -> None:
    """Traces all threads of a process, also those that start meanwhile: a breakpoint would crash any other."""
    seen: set[Path] = set()
    while tasks := set((process / "task").iterdir()) - seen:
        seen |= tasks
        for task in tasks:
            # A thread may have ended since it was listed.
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                # One that a traced thread has started is traced already.
                if f"\nTracerPid:\t{os.getpid()}\n" not in (task / "status").read_text():
                    ptrace(SEIZE, int(task.name), TRACE_CLONE)
                # This thread would unmap the program, and the breakpoints with it. It stays stopped until the end.
                if (task / "comm").read_text().strip() == "qb-memory":
                    ptrace(INTERRUPT, int(task.name))
                    os.waitpid(int(task.name), ALL_THREADS)


def record(pid: int, addresses: set[int], seconds: int) -> set[int]:
    """The addresses that a process reaches in so many seconds."""
    process = Path(f"/proc/{pid}")
    base = int((process / "maps").read_text().split("-")[0], 16)
    memory = os.open(process / "mem", os.O_RDWR)
    first = min(addresses)
    code = os.pread(memory, max(addresses) + 1 - first, base + first)
    marked = bytearray(code)
    for address in addresses:
        marked[address - first] = BREAKPOINT
    reached = set()

    def serve(until: float) -> None:
        while time.monotonic() < until:
            thread, status = os.waitpid(-1, ALL_THREADS | os.WNOHANG)
            if not thread:
                time.sleep(0.0002)
            elif os.WIFSTOPPED(status):
                passed = 0 if status >> 16 else os.WSTOPSIG(status)
                if passed == signal.SIGTRAP:
                    registers, passed = (ctypes.c_ulong * REGISTERS)(), 0
                    ptrace(GET_REGISTERS, thread, registers)
                    registers[POINTER] -= 1
                    address = registers[POINTER] - base
                    os.pwrite(memory, code[address - first : address - first + 1], base + address)
                    ptrace(SET_REGISTERS, thread, registers)
                    reached.add(address)
                ptrace(CONTINUE, thread, passed)

    seize(process)
    try:
        os.pwrite(memory, marked, base + first)
        serve(time.monotonic() + seconds)
    finally:
        os.pwrite(memory, code, base + first)
        # A thread may have just reached a breakpoint.
        serve(time.monotonic() + 0.1)
    return reached


def prefixes(known: Functions, reached: set[int]) -> list[str]:
    """Few beginnings of names that cover the reached functions and little else. Wildcards count as plain text."""
    ordered = sorted(known.values())
    names, sums = [name for name, _ in ordered], [0, *itertools.accumulate(size for _, size in ordered)]

    def size(prefix: str) -> int:
        return sums[bisect.bisect(names, prefix + "\x7f")] - sums[bisect.bisect_left(names, prefix)]

    def cheapest(wanted: list[str]) -> tuple[int, list[str]]:
        common = os.path.commonprefix(wanted)
        if len(wanted) == 1:
            # A shorter prefix outlives more changes of the code.
            most = size(common) + PATTERN_BYTES // 8
            short = next(common[:end] for end in range(1, len(common) + 1) if size(common[:end]) <= most)
            return size(short) + PATTERN_BYTES, [short]
        parts = [cheapest(list(part)) for _, part in itertools.groupby(wanted, lambda name: name[: len(common) + 1])]
        apart = sum(cost for cost, _ in parts), [prefix for _, found in parts for prefix in found]
        return min((size(common) + PATTERN_BYTES, [common]), apart)

    return cheapest(sorted({known[address][0] for address in reached}))[1]


def script(groups: list[list[str]]) -> str:
    """The linker script. A function goes to the first group that matches it, and within a group keeps its order."""
    lines = ["/* The functions that run at rest. Written by packaging/at_rest.py. */", f"SECTIONS {{ {LISTED} : {{"]
    for group in groups:
        lines += ["*(", *(f".text.{prefix}*" for prefix in group), ")"]
    # Functions that the compiler takes for rare have other sections, although some run all the time. They follow in a
    # section of their own, so that the size of the first tells how much the list matches.
    return "\n".join([*lines, f"}} {RARE} : {{", "*(.text.unlikely.*)", "} } INSERT BEFORE .text;", ""])


def renew(program: str, listing: Path, pids: list[int], seconds: int) -> None:
    """Records the processes, and replaces the list only if that succeeds."""
    known, code = functions(program), code_sections(program)
    for pid in pids:
        # The linker of shipped programs writes no build ID, and breakpoints for another build would crash the process.
        if code_sections(f"/proc/{pid}/exe") != code:
            raise SystemExit(f"process {pid} does not run {program}: name the build that is installed")
    # A tracer of its own for each process, whose end lets all threads go.
    with concurrent.futures.ProcessPoolExecutor(len(pids)) as pool:
        recordings = [pool.submit(record, pid, set(known), seconds) for pid in pids]
    groups, placed = [], set()
    for pid, recording in zip(pids, recordings):
        if not recording.result():
            raise SystemExit(f"process {pid} was idle for {seconds} s: check that it works, and raise --seconds")
        covered = tuple(placed)
        reached = {address for address in recording.result() if not known[address][0].startswith(covered)}
        if reached:
            groups.append(prefixes(known, reached))
            placed.update(groups[-1])
    listing.write_text(script(groups))


def check(program: str, listing: Path) -> None:
    """Fails if the list with which a program was linked matched almost nothing. The program may be stripped."""
    patterns = sum(line.startswith(".text.") for line in listing.read_text().splitlines())
    matched = len(code_sections(program).get(LISTED, (0, b""))[1])
    least = max(patterns, 1) * LEAST_BYTES_PER_PATTERN
    if matched < least:
        raise SystemExit(
            f"the {patterns} patterns of {listing} match {matched} bytes of {program} instead of at least {least}, so "
            "it would take more memory at rest: record the list again, as packaging/README.md says"
        )
    print(f"{listing} matches {matched // 1024} KiB of {program}")


def main() -> None:
    """Runs the command that the arguments name."""
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    recorder = commands.add_parser("record", help="record running processes, and write the list")
    recorder.add_argument("program", help="the program that the processes run, with its symbols")
    recorder.add_argument("list", type=Path, help="the linker script to replace")
    recorder.add_argument("pids", type=int, nargs="+", help="the processes, first the one that needs least")
    recorder.add_argument("--seconds", type=int, default=190, help="how long they are recorded")
    checker = commands.add_parser("check", help="fail if a list matches almost nothing of a program")
    checker.add_argument("program", help="the linked program")
    checker.add_argument("list", type=Path, help="the linker script with which it was linked")
    given = parser.parse_args()
    try:
        if given.command == "record":
            renew(given.program, given.list, given.pids, given.seconds)
        else:
            check(given.program, given.list)
    except (OSError, subprocess.CalledProcessError) as error:
        remedy = "check the paths; to record, run as root and check the process IDs"
        raise SystemExit(f"cannot {given.command} {given.list} ({error}): {remedy}") from error


if __name__ == "__main__":
    main()
