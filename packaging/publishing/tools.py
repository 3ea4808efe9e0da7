"""Other programs, digests, and the error that users see."""

from __future__ import annotations

import hashlib
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


class PublishError(Exception):
    """A failure whose text gives cause and remedy."""


def say(text: str) -> None:
    """Reports progress on stderr."""
    print(f"publish: {text}", file=sys.stderr)


def run(*command: str | Path, cwd: Path | None = None, stdin: bytes | None = None) -> bytes:
    """Runs a program and returns its stdout. Raises PublishError, with its stderr, if it is missing or fails."""
    try:
        done = subprocess.run(command, cwd=cwd, input=stdin, capture_output=True, check=False)
    except FileNotFoundError:
        raise PublishError(f"{command[0]} is not installed: run .ci/setup publish") from None
    if done.returncode != 0:
        message = done.stderr.decode(errors="replace").strip()
        raise PublishError(f"{command[0]} ended with status {done.returncode}: {message}")
    return done.stdout


def sha256(path: Path) -> str:
    """The SHA-256 of a file in hex."""
    digest = hashlib.sha256()
    with path.open("rb") as file:
        while block := file.read(1 << 20):
            digest.update(block)
    return digest.hexdigest()


def format_sums(digests: dict[str, str]) -> bytes:
    """Digests by path, as `sha256sum` prints them."""
    return "".join(f"{digest}  {path}\n" for path, digest in sorted(digests.items())).encode()


def parse_sums(text: bytes) -> dict[str, str]:
    """The reverse of `format_sums`."""
    lines = (line.partition("  ") for line in text.decode(errors="replace").splitlines() if line)
    return {path: digest for digest, _, path in lines}
