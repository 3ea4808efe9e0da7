#!/usr/bin/env python3
"""Tests of `suites.py` and `cargo-test` in small projects of their own, and of this tree's recipes."""

from __future__ import annotations

import configparser
import fcntl
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest

from suite_plan import Suite, next_suite
from suite_results import Result, Tree, elapsed

ROOT = pathlib.Path(__file__).resolve().parent.parent

# Each stand-in notes that it ran. What lies in `target` is no part of the tree.
STAND_INS = """
first:
    @echo first >>target/ran
    @test -z "${QB_STAGES:-}${QB_FOLDER:-}"
    @if [ -e target/edit ]; then echo edited >>file; fi
second:
    @echo second >>target/ran
    @if [ -p target/waits ]; then echo it got so far; echo >target/waits; exec sleep 600; fi
    @if [ -e target/fails ]; then echo it broke; exit 1; fi
third:
    @echo third >>target/ran
    @test -n "${QB_MORE:-}" || echo "half of it is left out" >>"$QB_SKIPPED"
sends:
    @timeout 600 sh -c 'echo >target/pipe'
receives:
    @timeout 600 cat target/pipe
counts:
    @echo 'test result: ok. 3 passed; 0 failed'; echo '   Summary [ 1.0s] 4 tests run: 4 passed, 9 skipped'
    @printf '%s\\n' 'test a::b: no charts' 'test a::b: no images' 'advisories: no network' >>"$QB_SKIPPED"
"""
TABLE = "[first]\n[second]\n[third]\nneeds = QB_FOLDER\nuses = QB_MORE\n"
INPUTS = {"QB_FOLDER": "a", "QB_MORE": "b"}


class Project(unittest.TestCase):
    def setUp(self) -> None:
        self.dir = pathlib.Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.dir)

    def write(self, name: str, text: str = "") -> None:
        (self.dir / name).parent.mkdir(parents=True, exist_ok=True)
        (self.dir / name).write_text(text)


class Runs(Project):
    def setUp(self) -> None:
        super().setUp()
        for source in (ROOT / ".ci").glob("suite*.py"):
            self.write(f".ci/{source.name}", source.read_text())
        self.write("justfile", STAND_INS)
        self.write(".config/suites.ini", TABLE)
        self.write(".gitignore", "target\n__pycache__\n")
        self.write("target/ran")
        self.write("file")
        self.git("init")
        self.commit = self.new_commit()

    def git(self, *arguments: str) -> str:
        settings = ["-c", "user.name=t", "-c", "user.email=t@example.com", "-c", "commit.gpgsign=false"]
        ran = subprocess.run(["git", *settings, *arguments], cwd=self.dir, capture_output=True, text=True, check=True)
        return ran.stdout

    def new_commit(self) -> str:
        self.git("add", ".")
        self.git("commit", "--allow-empty", "-m", "next")
        return self.git("rev-parse", "HEAD")[:8]

    def start(self, *arguments: str, inputs: dict[str, str] = INPUTS) -> subprocess.Popen[str]:
        environment = {k: v for k, v in os.environ.items() if not k.startswith("QB_")}
        return subprocess.Popen(
            [sys.executable, self.dir / ".ci/suites.py", *arguments],
            env={**environment, **inputs},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def ends(self, process: subprocess.Popen[str], code: int, ran: str) -> str:
        """Expects an exit code and the suites that ran; returns the output without minutes and alignment."""
        output = process.communicate()[0]
        noted = (self.dir / "target/ran").read_text().split()
        self.assertEqual((process.returncode, noted), (code, ran.split()), output)
        self.write("target/ran")
        return re.sub(r" +(\d+\.\d +)?", " ", output)

    def start_waiting(self) -> subprocess.Popen[str]:
        """Returns once the second suite runs, which goes on until it is ended."""
        os.mkfifo(self.dir / "target/waits")
        process = self.start()
        (self.dir / "target/waits").read_text()
        (self.dir / "target/waits").unlink()
        return process

    def test_what_passed_is_not_run_again(self) -> None:
        self.assertIn("first not run", self.ends(self.start("--table"), 1, ""))
        self.ends(self.start("second"), 0, "second")
        output = self.ends(self.start(), 0, "first third")
        self.assertIn("suite minutes verdict commit tests\n", output)
        self.assertIn(f"third passed {self.commit}\nall 3 of 3 passed {self.commit}\n", output)
        self.ends(self.start(), 0, "")
        self.ends(self.start("--again", "first"), 0, "first")

    def test_a_failure_stops_no_other_suite_and_is_remembered(self) -> None:
        self.write("target/fails")
        output = self.ends(self.start("first", "second"), 1, "first second")
        self.assertIn("it broke", output)
        self.assertIn(f"second failed {self.commit}\n", output)
        self.ends(self.start(), 1, "third second")
        (self.dir / "target/fails").unlink()
        self.assertIn("second passed after 2 failed", self.ends(self.start(), 0, "second"))

    def test_a_verdict_of_another_commit_does_not_count(self) -> None:
        self.ends(self.start(), 0, "first second third")
        later = self.new_commit()
        self.assertIn(f"first passed {self.commit} (another commit)", self.ends(self.start("--table"), 1, ""))
        self.write("target/fails")
        output = self.ends(self.start(), 1, "first second third")
        self.assertIn(f"second failed {later}; last passed on {self.commit}\n", output)

    def test_a_verdict_of_a_dirty_tree_holds_for_those_files_alone(self) -> None:
        for name, text in [("file", "one"), ("file", "two"), ("untracked", "one"), ("untracked", "two")]:
            self.write(name, text)
            self.assertIn(f"first passed {self.commit}+dirty\n", self.ends(self.start("first"), 0, "first"))
            self.ends(self.start("first"), 0, "")
        self.git("stash", "--include-untracked")
        self.assertIn("+dirty (other files)", self.ends(self.start("--table", "first"), 1, ""))

    def test_files_that_change_meanwhile_void_the_verdict(self) -> None:
        self.write("target/edit")
        self.assertIn("first: files changed while it ran", self.ends(self.start("first"), 1, "first"))
        (self.dir / "target/edit").unlink()
        self.git("checkout", "file")
        self.ends(self.start("first"), 0, "first")

    def test_a_suite_without_its_inputs_has_not_passed(self) -> None:
        output = self.ends(self.start(inputs={}), 1, "first second")
        self.assertIn("third skipped", output)
        self.assertIn("third: it needs QB_FOLDER", output)
        for ran in ("third", ""):
            output = self.ends(self.start(inputs={"QB_FOLDER": "a"}), 1, ran)
            self.assertIn("third incomplete", output)
            self.assertIn("third: half of it is left out", output)
        self.assertNotIn("left out", self.ends(self.start(), 0, "third"))

    def test_variables_that_would_shorten_a_suite_do_not_reach_it(self) -> None:
        self.ends(self.start("first", inputs={"QB_STAGES": "one", **INPUTS}), 0, "first")

    def test_it_goes_on_where_it_was_interrupted_and_runs_alone(self) -> None:
        process = self.start_waiting()
        self.assertIn("another run goes on", self.ends(self.start(), 2, "first second"))
        # This is what a killed run leaves, too.
        self.assertIn("second interrupted", self.ends(self.start("--table"), 1, ""))
        process.send_signal(signal.SIGTERM)
        output = self.ends(process, 130, "")
        self.assertIn(f"second interrupted {self.commit}\nthird not run", output)
        self.assertIn("it got so far", output)
        self.ends(self.start(), 0, "second third")

    def test_an_interruption_removes_the_laboratories_that_it_made_and_nobody_holds(self) -> None:
        self.write("target/debug/qb-lab", '#!/bin/sh\necho "$@" >>"$(dirname "$0")/calls"\n')
        (self.dir / "target/debug/qb-lab").chmod(0o755)
        process = self.start_waiting()
        for name in ("t-left", "t-held", "t-older", "mine"):
            self.write(f"target/lab/{name}/init.sh")
            self.write(f"target/lab/{name}.lock")
            os.utime(self.dir / "target/lab" / name, (0, 0 if name == "t-older" else 2**32))
        with (self.dir / "target/lab/t-held.lock").open("rb") as held:
            fcntl.flock(held, fcntl.LOCK_EX)
            process.send_signal(signal.SIGINT)
            self.ends(process, 130, "first second")
        self.assertEqual((self.dir / "target/debug/calls").read_text(), "--lab t-left destroy\n")

    def test_suites_that_fit_run_at_the_same_time(self) -> None:
        os.mkfifo(self.dir / "target/pipe")
        for table in ("[sends]\ncores = 1\n[receives]\ncores = 1\n", "[sends]\ncores = 0\n[receives]\n"):
            self.write(".config/suites.ini", table)
            self.assertIn("all 2 of 2 passed", self.ends(self.start("--cores=2"), 0, ""))

    def test_each_level_has_its_suites_and_what_they_run_after(self) -> None:
        self.write(".config/suites.ini", "[second]\nlevel = ci\n[first]\nlevel = long\nafter = second\n[counts]\n")
        self.assertNotIn("counts", self.ends(self.start("--level=ci"), 0, "second"))
        self.assertNotIn("first", self.ends(self.start("--again"), 1, "second"))
        self.ends(self.start("--level=long"), 0, "second first")
        self.ends(self.start("--level=long"), 0, "")
        self.write("target/fails")
        output = self.ends(self.start("first", "--again", "--allow-skipped"), 1, "second")
        self.assertIn("first: it needs second", output)

    def test_a_prerequisite_that_runs_again_keeps_its_minutes(self) -> None:
        self.write(".config/suites.ini", "[first]\n[second]\nafter = first\n")
        self.ends(self.start("first"), 0, "first")
        results = self.dir / "target/test-all/results.json"
        results.write_text(re.sub(r'"seconds": [^,]+', '"seconds": 60000', results.read_text()))
        self.ends(self.start(), 0, "first second")
        self.assertRegex(self.start("--table").communicate()[0], r"first +1000\.0 +passed")

    def test_a_test_without_its_input_counts_as_skipped(self) -> None:
        self.write(".config/suites.ini", "[counts]\n")
        for arguments, code in [([], 1), (["--allow-skipped"], 0)]:
            output = self.ends(self.start(*arguments), code, "")
            self.assertIn("counts: test a::b: no charts\n", output)
            self.assertTrue(output.endswith("\n6 passed, 0 failed, 2 skipped\n"), output)

    def test_mistakes_are_named(self) -> None:
        self.assertIn("no suite frist: choose from first,", self.ends(self.start("frist"), 2, ""))
        for text in ("{", "[]", '{"first": {}}'):
            self.write("target/test-all/results.json", text)
            self.assertIn("is damaged", self.ends(self.start(), 2, ""))
        for line in ("need = root", "level = short", "cores = two", "after = first"):
            self.write(".config/suites.ini", f"[first]\n{line}\n")
            self.assertIn("correct .config/suites.ini", self.ends(self.start(), 2, ""))


class Plans(unittest.TestCase):
    def test_the_first_suite_that_fits_starts(self) -> None:
        whole, half, idle = Suite("whole"), Suite("half", cores=1), Suite("idle", cores=0)
        ports, later = Suite("ports", cores=0.1, locks=("ports",)), Suite("later", cores=0.1, after=("half",))
        for waiting, running, expected in [
            ([whole, half], [], whole),
            ([whole, half], [idle], whole),
            ([whole, half], [half], half),
            ([half, idle], [whole], idle),
            ([ports], [half, half], None),
            ([ports, half], [ports], half),
            ([later, half], [], half),
            ([later], [half], None),
            ([later], [], later),
        ]:
            self.assertEqual(next_suite(waiting, running, 2), expected, (waiting, running))

    def test_overlaps_count_once_and_pauses_not_at_all(self) -> None:
        runs = [(100, 7), (0, 10), (2, 3), (8, 5)]
        self.assertEqual(elapsed([Result("", Tree(""), seconds, begun=begun) for begun, seconds in runs]), 20)


class Filters(Project):
    def test_every_filter_has_to_select_a_test(self) -> None:
        self.write("Cargo.toml", '[package]\nname = "small"\nversion = "0.0.0"\nedition = "2021"\n[workspace]\n')
        self.write("src/lib.rs", '#[test] fn holds() {}\n#[test] fn fails() { panic!("as it should") }\n')
        self.write("tests/empty.rs")
        # Nothing of how this workspace is built applies there.
        kept = ("CARGO_HOME", "RUSTUP_HOME", "RUSTUP_TOOLCHAIN")
        environment = {k: v for k, v in os.environ.items() if k in kept or not re.search("CARGO|RUST", k)}
        for line, code in [
            ("--lib -- holds --test-threads 1", 0),
            ("--lib -- --skip fails", 0),
            ("--lib", 101),
            ("--lib -- holds fails", 101),
            ("--lib -- gone", 4),
            ("--lib -- holds gone", 4),
            ("--lib -- hold --exact", 4),
            ("--lib -- --skip holds --skip=fails", 4),
            ("--lib gone", 4),
            ("--test empty", 4),
        ]:
            command = [ROOT / ".ci/cargo-test", "--offline", *line.split()]
            ran = subprocess.run(command, cwd=self.dir, env=environment, capture_output=True, text=True, check=False)
            self.assertEqual(ran.returncode, code, f"{line}: {ran.stderr}")
            self.assertEqual("test result:" in ran.stdout, code != 4, line)


def printed(*command: str) -> dict:
    return json.loads(subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout)


class Recipes(unittest.TestCase):
    def setUp(self) -> None:
        recipes = printed("just", "--dump", "--dump-format", "json")["recipes"]
        self.recipes = {name: recipe for name, recipe in recipes.items() if not recipe["private"]}
        table = configparser.ConfigParser()
        table.read(ROOT / ".config/suites.ini")
        self.suites = table.sections()
        lines = (ROOT / "justfile").read_text().splitlines()
        self.code = "\n".join(line for line in lines if not line.startswith("#"))

    def groups(self, name: str) -> list[str]:
        return [one["group"] for one in self.recipes[name]["attributes"] if isinstance(one, dict) and "group" in one]

    def before(self, name: str) -> list[str]:
        return [one["recipe"] for one in self.recipes[name]["dependencies"]]

    def test_every_recipe_has_a_group_and_a_description(self) -> None:
        self.assertEqual([n for n, recipe in self.recipes.items() if not (self.groups(n) and recipe["doc"])], [])

    def test_every_recipe_of_tests_is_in_a_suite(self) -> None:
        self.assertEqual([name for name in self.suites if name not in self.recipes], [], "no such recipes")
        run = list(self.suites)
        for name in run:
            run.extend(self.before(name))

        def is_run(name: str) -> bool:
            is_list = not self.recipes[name]["body"] and not self.recipes[name]["parameters"]
            return name in run or (is_list and all(one in run for one in self.before(name)))

        tests = [n for n in self.recipes if any(word.startswith("test") for word in [n, *self.groups(n)])]
        left = [name for name in tests if not is_run(name)]
        self.assertEqual(left, ["test-all", "test-long"], "add the others to .config/suites.ini")

    def test_every_program_of_tests_is_run_by_a_recipe(self) -> None:
        packages = printed("cargo", "metadata", "--no-deps", "--offline", "--format-version=1")["packages"]
        for package in packages:
            for target in (target for target in package["targets"] if target["kind"] == ["test"]):
                # `test-rust` runs all but these, of which it names some.
                if package["name"] == "qb-tests" or not target["test"]:
                    name = target["name"]
                    is_named = re.search(rf"--test {name}(?![\w-])|binary\({name}\)", self.code)
                    self.assertTrue(is_named, f"no recipe of the justfile runs `--test {name}`")

    def test_no_library_has_unit_tests_that_are_switched_off(self) -> None:
        packages = printed("cargo", "metadata", "--no-deps", "--offline", "--format-version=1")["packages"]
        targets = (target for package in packages for target in package["targets"])
        switched_off = (t for t in targets if not t["test"] and {"lib", "cdylib"} & set(t["kind"]))
        files = (file for target in switched_off for file in pathlib.Path(target["src_path"]).parent.rglob("*.rs"))
        with_tests = [str(file) for file in files if re.search(r"#\[(tokio::)?test\b", file.read_text())]
        self.assertEqual(with_tests, [], "remove `test = false` from the manifests of their crates")

    def test_what_one_recipe_skips_another_one_selects(self) -> None:
        for word in re.findall(r"--skip[ =](\w+)", self.code):
            self.assertTrue(re.search(rf'test-kubernetes ("[\w ]*)?\b{word}\b', self.code), f"no recipe runs {word}")

    def test_no_recipe_lets_an_empty_selection_pass(self) -> None:
        for line in self.code.splitlines():
            self.assertNotIn("cargo test", line, "call .ci/cargo-test")
            if "nextest run" in line:
                self.assertIn("--no-tests=fail", line)


if __name__ == "__main__":
    unittest.main()
