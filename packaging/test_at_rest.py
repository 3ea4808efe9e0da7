"""Tests at_rest.py on small C programs whose functions are named as Rust's are. They need `cc` and binutils."""

from __future__ import annotations

import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import at_rest

ROOT = Path(__file__).resolve().parent.parent
SYMBOL = "_RNvCs0123456789a_2qb4tick"
#: A function that a list can name, and a rare one, of 1,000 bytes each. The program ends when its input does.
SOURCE = f"""
#include <stdio.h>
void {SYMBOL}(void) {{ __asm__(".skip 1000"); }}
__attribute__((section(".text.unlikely.rare"))) void rare(void) {{ __asm__(".skip 1000"); }}
int main(void) {{ getchar(); return STATUS; }}
"""


def run(*arguments: object) -> subprocess.CompletedProcess[str]:
    """Runs at_rest.py as a user does."""
    return subprocess.run([sys.executable, at_rest.__file__, *map(str, arguments)], capture_output=True, text=True)


class AtRest(unittest.TestCase):
    """The check of a list, and what a recording refuses."""

    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)
        self.list = self.folder / "at-rest.ld"
        self.list.write_text(at_rest.script([[at_rest.pattern(SYMBOL)]]))

    def link(self, name: str, *options: str, status: int = 0) -> Path:
        """Links a program with the list. Like those that are shipped, it has no build ID."""
        program = self.folder / name
        command = ["cc", "-ffunction-sections", f"-DSTATUS={status}", f"-Wl,--build-id=none,-T,{self.list}", *options]
        subprocess.run([*command, "-o", program, "-x", "c", "-"], input=SOURCE, text=True, check=True)
        return program

    def test_a_list_that_matches_passes_without_symbols(self) -> None:
        result = run("check", self.link("program", "-s"), self.list)
        self.assertEqual((result.returncode, result.stderr), (0, ""))

    def test_a_list_that_matches_almost_nothing_fails_despite_rare_functions(self) -> None:
        outdated = [f"_ZN2qb4tick{number}" for number in range(20)]
        for patterns in [outdated[:1], [*outdated, at_rest.pattern(SYMBOL)]]:
            self.list.write_text(at_rest.script([patterns]))
            result = run("check", self.link("program", "-s"), self.list)
            self.assertEqual(result.returncode, 1)
            self.assertIn("record the list again", result.stderr)

    def test_the_stored_lists_have_the_sections_that_the_check_expects(self) -> None:
        for path in ["agent/at-rest.ld", "agent/exec/at-rest.ld"]:
            text = (ROOT / path).read_text()
            groups = [group.split("\n)\n")[0].splitlines() for group in text.split("*(\n")[1:]]
            prefixes = [[line[len(".text.") : -1] for line in group] for group in groups]
            self.assertTrue(text == at_rest.script(prefixes), f"at_rest.py would write {path} in another form")

    def test_a_stripped_copy_is_the_same_build(self) -> None:
        program, copy = self.link("program"), self.folder / "copy"
        subprocess.run(["strip", "-o", copy, program], check=True)
        self.assertEqual(at_rest.code_sections(str(copy)), at_rest.code_sections(str(program)))

    def test_a_process_of_another_build_is_refused_and_the_list_stays(self) -> None:
        program, before = self.link("program"), self.list.read_text()
        with subprocess.Popen([self.link("other", status=1)], stdin=subprocess.PIPE) as process:
            result = run("record", program, self.list, process.pid, "--seconds", 0)
        self.assertIn(f"process {process.pid} does not run", result.stderr)
        self.assertEqual((result.returncode, self.list.read_text()), (1, before))


if __name__ == "__main__":
    unittest.main()
