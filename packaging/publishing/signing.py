"""The OpenPGP key that signs a folder. GnuPG holds its secret part; nothing here reads it."""

from __future__ import annotations

import os
import tempfile
from dataclasses import dataclass
from pathlib import Path

from .tools import PublishError, run, say

# OpenPGP's number for RSA, the only kind that the rpm of RHEL 8 and SUSE 15 verifies.
RSA = "1"
DEFAULT_NAME = "qb packages"


@dataclass(frozen=True)
class Key:
    """A secret key in a home directory of GnuPG."""

    home: Path
    fingerprint: str

    @staticmethod
    def find(home: Path, name: str) -> Key:
        """The one secret key that `name` selects. Raises PublishError unless all supported systems can verify it."""
        try:
            listed = run("gpg", "--homedir", home, "--batch", "--with-colons", "--list-secret-keys", "--", name)
        except PublishError as error:
            raise PublishError(f"{home} has no secret key {name!r}: choose one with --key. {error}") from None
        rows = [line.split(":") for line in listed.decode(errors="replace").splitlines()]
        primaries = [row for row in rows if row[0] == "sec"]
        if len(primaries) != 1:
            raise PublishError(f"{len(primaries)} keys match {name!r}: give a fingerprint with --key")
        if "S" not in primaries[0][11]:
            raise PublishError(f"the key {name!r} has expired, is revoked or cannot sign: renew it, or choose another")
        signing = [row for row in rows if row[0] == "sec" or (row[0] == "ssb" and "s" in row[11])]
        if any(row[3] != RSA or int(row[2]) < 2048 for row in signing):
            raise PublishError(
                f"the key {name!r} is not RSA of 2048 bits or more, which older rpm needs: "
                "make one with gpg --quick-generate-key NAME rsa4096 sign never"
            )
        return Key(home, next(row[9] for row in rows if row[0] == "fpr"))

    @staticmethod
    def choose(name: str | None, may_create: bool) -> Key:
        """The key `name` of the user's GnuPG, or else the default key, which is created at its first use if allowed."""
        if name is not None:
            return Key.find(Path(run("gpgconf", "--list-dirs", "homedir").decode().strip()), name)
        home = Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config") / "qb-publish"
        if not any(home.glob("private-keys-v1.d/*")):
            if not may_create:
                raise PublishError(f"the folder is signed already, and {home} has no key: name its key with --key")
            home.mkdir(mode=0o700, parents=True, exist_ok=True)
            options = ["--homedir", str(home), "--batch", "--passphrase", ""]
            run("gpg", *options, "--quick-generate-key", DEFAULT_NAME, "rsa4096", "sign", "never")
            say(f"created a signing key without a passphrase in {home}: back it up, later releases need it")
        return Key.find(home, DEFAULT_NAME)

    def _gpg(self, *arguments: str, stdin: bytes | None = None) -> bytes:
        options = ["--homedir", str(self.home), "--batch", "--local-user", self.fingerprint, "--digest-algo", "SHA256"]
        return run("gpg", *options, *arguments, stdin=stdin)

    def export(self, armor: bool) -> bytes:
        """The public key."""
        form = "--armor" if armor else "--no-armor"
        plain = ["--no-comments", "--no-emit-version", "--export-options", "export-minimal"]
        return self._gpg(form, *plain, "--export", self.fingerprint)

    def sign_detached(self, content: bytes) -> bytes:
        """An armored signature, to be stored beside the content."""
        return self._gpg("--armor", "--detach-sign", stdin=content)

    def sign_inline(self, text: bytes) -> bytes:
        """The text with its signature around it."""
        return self._gpg("--clearsign", stdin=text)

    def verify(self, signature: Path, content: Path | None = None) -> bytes:
        """Checks a detached signature, or an inline one and returns its text. Raises PublishError for any other key."""
        with tempfile.TemporaryDirectory() as folder:
            keyring = Path(folder) / "key.gpg"
            keyring.write_bytes(self.export(armor=False))
            files = ["--output=-", str(signature)] if content is None else [str(signature), str(content)]
            return run("gpgv", "--homedir", folder, "--keyring", keyring, *files)

    def sign_rpm(self, path: Path) -> None:
        """Adds a signature to an rpm, in place."""
        macros = {
            "__gpg": run("sh", "-c", "command -v gpg").decode().strip(),
            "_gpg_name": self.fingerprint,
            "_gpg_path": self.home,
            "_gpg_digest_algo": "sha256",
        }
        # --rpmv3 also signs the payload directly, which older zypper asks for.
        run("rpmsign", *(f"--define={name} {value}" for name, value in macros.items()), "--rpmv3", "--addsign", path)
