"""`packaging/publish` as a maintainer uses it, on small packages. Tests of the laboratory install from its folders."""

from __future__ import annotations

import gzip
import json
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
import unittest
import zipfile
from pathlib import Path

PACKAGING = Path(__file__).resolve().parents[1]
SPEC = "Name: qb\nVersion: {}\nRelease: 1\nSummary: s\nLicense: none\n%description\n%files\n"
CONTROL = "Package: qb\nVersion: {}-1\nArchitecture: {}\nMaintainer: N <n@example.invalid>\nDescription: d\n"
# Runs the command, and ends it like a power cut before its Nth move of a file.
CUT = """
import os, sys
from publishing.command import main
left, replace = int(sys.argv.pop(1)), os.replace
def cut(old, new):
    global left
    left -= 1
    os._exit(9) if left < 0 else replace(old, new)
os.replace = cut
sys.exit(main())
"""


def shell(script: str, cwd: Path) -> str:
    return subprocess.run(["sh", "-euc", script], cwd=cwd, check=True, stdout=subprocess.PIPE, text=True).stdout


def contents(folder: Path) -> dict[str, bytes]:
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


class Publish(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.top = Path(tempfile.mkdtemp(prefix="qb-publish-"))
        cls.addClassCleanup(shutil.rmtree, cls.top)
        os.environ.update(GNUPGHOME=str(cls.top / "gnupg"), XDG_CONFIG_HOME=str(cls.top / "config"))
        (cls.top / "gnupg").mkdir(mode=0o700)
        cls.addClassCleanup(shell, "gpgconf --kill gpg-agent", cls.top)
        for name, kind in [("first", "rsa2048"), ("second", "rsa2048"), ("curve", "ed25519")]:
            shell(f"gpg --quiet --batch --passphrase '' --quick-generate-key {name} {kind} sign never", cls.top)
        (cls.top / "text").write_text("{}\n")

    def setUp(self) -> None:
        self.dir = Path(tempfile.mkdtemp(dir=self.top))
        self.out = self.dir / "out"

    def packages(self, version: str, program: str = "true") -> Path:
        built = Path(tempfile.mkdtemp(dir=self.dir))
        shell(f"mkdir -p tree/DEBIAN tree/usr/bin; chmod 755 tree/DEBIAN; echo {program} >tree/usr/bin/qb", built)
        for arch in ("amd64", "arm64"):
            (built / "tree/DEBIAN/control").write_text(CONTROL.format(version, arch))
            shell(f"dpkg-deb --build tree qb_{version}-1_{arch}.deb", built)
        (built / "spec").write_text(SPEC.format(version))
        shell('rpmbuild -bb --quiet --define "_topdir $PWD" --target x86_64 spec; mv RPMS/*/*.rpm .', built)
        shell("sha256sum *.deb *.rpm >SHA256SUMS", built)
        return built

    def arguments(self, packages: Path, *more: str) -> list[str]:
        text = str(self.top / "text")
        given = ["--key", "first", "--notes", text, "--sbom", text]
        return ["--out", str(self.out), "--packages", str(packages), *given, *more]

    def run_with(self, arguments: list[str], status: int = 0) -> str:
        done = subprocess.run([PACKAGING / "publish", *arguments], capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, status, done.stderr)
        self.assertNotIn("Traceback", done.stderr)
        return done.stdout + done.stderr

    def publish(self, packages: Path, *more: str) -> str:
        return self.run_with(self.arguments(packages, *more))

    def refuses(self, message: str, packages: Path, *more: str) -> None:
        before = contents(self.out)
        self.assertIn(message, self.run_with(self.arguments(packages, *more), status=1))
        self.assertEqual(contents(self.out), before)

    def assert_whole(self, *versions: str) -> None:
        shell(
            """check() { gpgv --quiet --keyring "$PWD/qb.gpg" "$@" 2>/dev/null; }
            check --output - index.asc | sha256sum --check --quiet --strict
            for file in install.sh releases/*/SHA256SUMS rpm/*/repodata/repomd.xml; do check $file.asc $file; done
            for file in catalogue.asc dists/*/InRelease; do check $file; done
            for release in releases/*; do (cd $release; sha256sum --check --quiet SHA256SUMS); done
            db="$(mktemp -d "$PWD/../db.XXXXXX")"; rpmkeys --dbpath "$db" --import qb.asc
            for file in rpm/*/*.rpm; do rpmkeys --dbpath "$db" --checksig $file | grep -q 'signatures OK'; done""",
            self.out,
        )
        self.assertEqual(sorted(path.name for path in (self.out / "releases").iterdir()), sorted(versions))
        for version in versions:
            series = version.rpartition(".")[0]
            for arch in ("amd64", "arm64"):
                listed = (self.out / f"dists/{series}/main/binary-{arch}/Packages").read_text()
                self.assertIn(f"Filename: releases/{version}/qb_{version}-1_{arch}.deb\n", listed)
                self.assertEqual(listed.count("Package: "), sum(v.startswith(f"{series}.") for v in versions))
            index = (self.out / f"rpm/{series}/repodata/repomd.xml").read_text()
            primary = [file for file in (self.out / f"rpm/{series}").rglob("*primary*") if file.name in index]
            self.assertIn(f"qb-{version}-1.x86_64.rpm".encode(), gzip.decompress(primary[0].read_bytes()))
        self.assertFalse((self.out / ".staging").exists())

    def test_publishing_again_and_later_releases_keep_all_that_is_there(self) -> None:
        first = self.packages("7.1.0")
        self.publish(first, "--url", "https://get.example/qb/")
        before = contents(self.out)
        self.assertIn("curl -fsSL https://get.example/qb/install.sh", self.publish(first))
        self.publish(self.packages("7.2.0"))
        self.publish(self.packages("7.1.1"))
        self.assert_whole("7.1.0", "7.1.1", "7.2.0")
        after = contents(self.out)
        self.assertLessEqual(before.keys(), after.keys())
        for path in before:
            if path.startswith("releases/") or path.endswith((".rpm", "install.sh")):
                self.assertEqual(before[path], after[path], path)

    def test_each_minor_release_has_its_own_manual(self) -> None:
        manual, first = self.dir / "site", self.packages("7.1.0")
        (manual / "docs").mkdir(parents=True)
        self.assertIn("has no index.html", self.run_with(self.arguments(first, "--manual", str(manual)), status=2))
        for text, packages in [("old", first), ("other", self.packages("7.2.0")), ("mended", first)]:
            for page in ("index.html", "docs/install.html"):
                (manual / page).write_text(text)
            self.publish(packages, "--manual", str(manual))
        self.assertEqual(contents(self.out / "manual/7.1"), contents(manual))
        self.assertEqual((self.out / "manual/7.2/docs/install.html").read_text(), "other")
        self.assert_whole("7.1.0", "7.2.0")

    def test_a_published_version_never_gets_other_content(self) -> None:
        self.publish(self.packages("7.1.0"))
        self.refuses("published already, with other content", self.packages("7.1.0", "false"))

    def test_what_was_changed_in_the_folder_is_not_signed(self) -> None:
        first, second = self.packages("7.1.0"), self.packages("7.1.1")
        self.publish(first)
        for path in ("releases/7.1.0/qb_7.1.0-1_amd64.deb", "rpm/7.1/qb-7.1.0-1.x86_64.rpm"):
            (self.out / path).write_bytes(b"changed")
            self.refuses("was changed since it was signed", second)
            self.publish(first)
        shutil.copy(second / "qb_7.1.1-1_amd64.deb", self.out / "releases/7.1.0")
        (self.out / "install.sh").write_text("url='https://other.example'\n")
        self.refuses("does not match its signature", first)
        self.publish(first, "--url", "https://get.example")
        self.assert_whole("7.1.0")
        self.refuses("signed by another key", second, "--key", "second")
        (self.out / "index.asc").unlink()
        self.refuses("but no index.asc", second)

    def test_a_catalogue_is_published_alone_and_never_goes_back(self) -> None:
        def publish(renewed: str, status: int = 0) -> str:
            for name in ("releases.toml", "files.toml", "digests.toml"):
                (self.dir / name).write_text(f'[[minor]]\nrenewed = "{renewed}"\n')
            only = ["--out", str(self.out), "--key", "first", "--only-catalogue", "--catalogue", str(self.dir)]
            return self.run_with(only, status)

        self.publish(self.packages("7.1.0"))
        signed = (self.out / "catalogue.asc").read_bytes()
        self.assertIn(b"addons/calico.toml", signed)
        self.assertIn("keeps its catalogue", publish("2020-01-01"))
        self.assertIn("has no past day", publish("9999-01-01", status=1))
        self.assertEqual((self.out / "catalogue.asc").read_bytes(), signed)
        today = shell("date +%F", self.dir).strip()
        self.assertIn(f"catalogue    {today}", publish(today))
        self.assertNotEqual((self.out / "catalogue.asc").read_bytes(), signed)
        self.assert_whole("7.1.0")

    def test_wrong_input_is_refused(self) -> None:
        packages = self.packages("7.1.0")
        self.refuses("is not RSA", packages, "--key", "curve")
        self.refuses("has no secret key", packages, "--key", "nobody")
        self.refuses("SHA256SUMS is missing", self.dir)
        self.refuses("not a program for macOS or Windows", packages, "--program", str(self.top / "text"))
        self.assertIn("must begin with", self.run_with(self.arguments(packages, "--url", "https://a/'b"), status=2))
        bare = ["--out", str(self.out), "--packages", str(packages), "--key", "first"]
        self.assertIn("has no section", self.run_with(bare, status=1))
        self.assertIn("cannot tell what they", self.run_with([*bare, "--notes", str(self.top / "text")], status=1))
        shell("cp qb_7.1.0-1_arm64.deb qb_7.1.0-1_amd64.deb", packages)
        self.refuses("differs from", packages)
        shell("sha256sum *.deb >SHA256SUMS", packages)
        self.refuses("is really the package", packages)

    def test_a_run_that_was_cut_off_is_finished_by_the_next(self) -> None:
        packages = self.packages("7.1.0")
        # Among the packages, before and after the index, among the lists, and between install.sh and its signature.
        self.publish(packages)
        moves = len(contents(self.out))
        for cut in (2, 10, 11, 14, moves - 3, moves - 1):
            shutil.rmtree(self.out)
            command = [sys.executable, "-B", "-c", CUT, str(cut), *self.arguments(packages)]
            self.assertEqual(subprocess.run(command, cwd=PACKAGING, check=False).returncode, 9)
            self.publish(packages, "--url", "https://get.example")
            self.assert_whole("7.1.0")

    def test_two_runs_at_once_both_arrive(self) -> None:
        commands = [[PACKAGING / "publish", *self.arguments(self.packages(v))] for v in ("7.1.0", "7.1.1")]
        runs = [subprocess.Popen(command, stdout=subprocess.DEVNULL) for command in commands]
        self.assertEqual([run.wait() for run in runs], [0, 0])
        self.assert_whole("7.1.0", "7.1.1")

    def test_archives_can_be_added_later(self) -> None:
        packages = self.packages("7.1.0")
        self.publish(packages)
        mac, windows = b"\xcf\xfa\xed\xfe\x0c\0\0\x01 7.1.0", b"MZ".ljust(0x3C) + b"\x40\0\0\0PE\0\0\x64\x86 7.1.0"
        for name, content in [("mac", mac), ("windows", windows), ("old", mac.replace(b"7.1", b"7.0"))]:
            (self.dir / name).write_bytes(content)
        self.refuses("does not contain the version", packages, "--program", str(self.dir / "old"))
        self.publish(packages, "--program", str(self.dir / "mac"), "--program", str(self.dir / "windows"))
        self.publish(packages)
        self.assert_whole("7.1.0")
        release = self.out / "releases/7.1.0"
        for platform, content in [("linux-amd64", b"true\n"), ("linux-arm64", b"true\n"), ("darwin-arm64", mac)]:
            with tarfile.open(release / f"qb-7.1.0-{platform}.tar.gz") as tar:
                member = tar.getmember(f"qb-7.1.0-{platform}/qb")
                self.assertEqual((member.mode, tar.extractfile(member).read()), (0o755, content))
        with zipfile.ZipFile(release / "qb-7.1.0-windows-amd64.zip") as archive:
            self.assertEqual(archive.read("qb-7.1.0-windows-amd64/qb.exe"), windows)
        self.assertIn("windows-amd64.zip", (release / "SHA256SUMS").read_text())

    def test_without_options_key_notes_and_sbom_are_made(self) -> None:
        version = shell("""sed -n 's/^version = "\\(.*\\)"/\\1/p' ../Cargo.toml""", PACKAGING).split()[0]
        self.addCleanup(shell, "gpgconf --homedir config/qb-publish --kill gpg-agent", self.top)
        arguments = ["--out", str(self.out), "--packages", str(self.packages(version))]
        self.assertIn("created a signing key", self.run_with(arguments))
        self.assertNotIn("created a signing key", self.run_with(arguments))
        self.assert_whole(version)
        release = self.out / "releases" / version
        self.assertRegex((release / "NOTES.md").read_text(), rf"^# qb {version}\n\n\S")
        text = (release / f"qb-{version}.cdx.json").read_text()
        document = json.loads(text)
        names = {component["name"] for component in document["components"]}
        self.assertLessEqual({"qb-agent", "qb-exec", "qb-cli", "qb-relay", "rustls", "openraft", "preact"}, names)
        self.assertFalse(names & {"proptest", "qb-tests", "typescript"})
        self.assertTrue(all(component["licenses"] for component in document["components"]))
        self.assertNotIn(str(PACKAGING.parent) + "/", text)


if __name__ == "__main__":
    unittest.main()
