"""The published folder.

`index.asc` lists the digest of every file of every release, under one signature. A run assembles the whole new state in
`.staging`, and only then moves files into place: those of releases, then the index, then what refers to them. It
deletes nothing, so clients with an older index find their files, and a run that was interrupted can be repeated.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

from .signing import Key
from .tools import PublishError, format_sums, parse_sums, say, sha256

INDEX = "index.asc"
STAGING = ".staging"
# Files that name other files by their digest, and so go last.
ENTRY_POINTS = {"InRelease", "repomd.xml", "repomd.xml.asc", "install.sh", "install.sh.asc"}


class Folder:
    """A folder that this process has locked."""

    def __init__(self, root: Path, key: Key) -> None:
        self.root, self.key, self.staging = root, key, root / STAGING
        self.published = self._read_index()
        # Digests of the files of all releases, as the next index will have them.
        self.files: dict[str, str] = {}

    @staticmethod
    @contextlib.contextmanager
    def open(root: Path, key: Key) -> Iterator[Folder]:
        """Locks a folder, which is created if needed. Raises PublishError if `key` did not sign what it holds."""
        root.mkdir(parents=True, exist_ok=True)
        handle = os.open(root, os.O_RDONLY)
        try:
            try:
                fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                say(f"waiting for another run in {root}")
                fcntl.flock(handle, fcntl.LOCK_EX)
            folder = Folder(root, key)
            shutil.rmtree(folder.staging, ignore_errors=True)
            folder.staging.mkdir()
            try:
                yield folder
            finally:
                shutil.rmtree(folder.staging)
        finally:
            os.close(handle)

    def _read_index(self) -> dict[str, str]:
        if (self.root / INDEX).exists():
            try:
                return parse_sums(self.key.verify(self.root / INDEX))
            except PublishError as error:
                raise PublishError(
                    f"{self.root / INDEX} was changed, or signed by another key than {self.key.fingerprint}: "
                    f"name its key with --key, or publish into a new folder. {error}"
                ) from None
        # Only these come before the index, in a first run that was interrupted.
        others = sorted({path.name for path in self.root.iterdir()} - {STAGING, "releases", "rpm", "lost+found"})
        if others:
            raise PublishError(
                f"{self.root} holds {others[0]} but no {INDEX}: restore that file, or publish into an empty folder"
            )
        return {}

    def stage(self, path: str, content: bytes | Path | None = None) -> Path:
        """The place of a file in the new state, filled with these bytes or a copy of this file."""
        staged = self.staging / path
        staged.parent.mkdir(parents=True, exist_ok=True)
        if isinstance(content, Path):
            shutil.copyfile(content, staged)
        elif content is not None:
            staged.write_bytes(content)
        return staged

    def record(self, path: str, replace: bool = False) -> None:
        """Lists a staged file in the index. Raises PublishError if it differs from a published one, unless allowed."""
        digest = sha256(self.staging / path)
        if not replace and self.published.get(path, digest) != digest:
            raise PublishError(f"{path} is published already, with other content: give this build a new version")
        self.files[path] = digest

    def keep(self, path: str) -> bool:
        """Takes a published file over into the new state, if it is there and unchanged."""
        file = self.root / path
        if path not in self.published or not file.is_file() or sha256(file) != self.published[path]:
            return False
        try:
            os.link(file, self.stage(path))
        except OSError:
            # Some file systems have no hard links.
            self.stage(path, file)
        self.files[path] = self.published[path]
        return True

    def keep_others(self) -> None:
        """Takes over all that this run did not stage. Raises PublishError for a file that is not as it was signed."""
        for path in sorted(self.published.keys() - self.files.keys()):
            if not self.keep(path):
                raise PublishError(
                    f"{self.root / path} is missing or was changed since it was signed: "
                    "restore it, or publish its release again"
                )

    def commit(self) -> None:
        """Signs the index and moves the new state into place, each file in one step."""
        self.stage(INDEX, self.key.sign_inline(format_sums(self.files)))
        staged = [str(file.relative_to(self.staging)) for file in self.staging.rglob("*") if file.is_file()]

        def order(path: str) -> tuple[bool, bool, bool, str]:
            return path not in self.files, path != INDEX, Path(path).name in ENTRY_POINTS, path

        for path in staged:
            with (self.staging / path).open("rb") as file:
                os.fsync(file.fileno())
        for path in sorted(staged, key=order):
            (self.root / path).parent.mkdir(parents=True, exist_ok=True)
            os.replace(self.staging / path, self.root / path)
