#!/usr/bin/env python3
"""Builds valid and forged passkey signatures, which the tests of the model and of the pages verify.

Usage: passkeys.py [--write]. Without the option, it fails if the committed vectors differ.
"""

import base64
import functools
import hashlib
import itertools
import json
import sys
from dataclasses import dataclass, replace

import verify
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.hashes import SHA256, SHA512
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

FILE = verify.DEFAULT.with_name("passkeys.json")
ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
INTENT = "application/vnd.qb.intent.v1+json"
BODY = b"{}"
DIGEST = verify.digest(INTENT, BODY)


@dataclass(frozen=True)
class Case:
    """What an authenticator signs. The defaults are valid."""

    kind: str = "webauthn.get"
    challenge: bytes = DIGEST
    origin: str = "https://relay.example"
    listed_origin: str = ""
    rp_id: str = "relay.example"
    members: str = ',"crossOrigin":false'
    flags_and_rest: bytes = b"\x05\0\0\0\x07"
    escapes_slashes: bool = False
    secret: int = 1001
    has_other_s: bool = False


VALID = {
    "plain": Case(),
    "synced, without a counter": Case(flags_and_rest=b"\x1d\0\0\0\0"),
    "with extensions": Case(flags_and_rest=b"\x85\0\0\0\x07\xa0"),
    "without crossOrigin, with escapes": Case(members="", escapes_slashes=True),
    "longest origin and an extra member": Case(
        origin="https://" + "a" * 120, rp_id="a" * 120, members=f',"crossOrigin":false,"x":"{"x" * 120}"'
    ),
    "http on localhost": Case(origin="http://localhost:8080", rp_id="localhost"),
}
FORGED = {
    "registration": Case(kind="webauthn.create"),
    "another body": Case(challenge=verify.digest(INTENT, b"[]")),
    "another payload type": Case(challenge=verify.digest(INTENT.replace("intent", "login"), BODY)),
    "repeated challenge": Case(challenge=b"x", members=f',"challenge":"{verify.base64url(DIGEST)}"'),
    "user not present": Case(flags_and_rest=b"\x04\0\0\0\x07"),
    "user not verified": Case(flags_and_rest=b"\x01\0\0\0\x07"),
    "short authenticator data": Case(flags_and_rest=b"\x05\0\0\0"),
    "in a frame": Case(members=',"crossOrigin":true'),
    "crossOrigin is no boolean": Case(members=',"crossOrigin":0'),
    "topOrigin": Case(members=',"topOrigin":"https://other.example"'),
    "subdomain": Case(origin="https://a.relay.example"),
    "another port": Case(origin="https://relay.example:8443", listed_origin="https://relay.example"),
    "http": Case(origin="http://relay.example"),
    "another credential": Case(secret=1002),
    "the other s": Case(has_other_s=True),
}


def sha256(data: bytes) -> bytes:
    """The hash as bytes."""
    return hashlib.sha256(data).digest()


def es256(case: Case, message: bytes) -> bytes:
    """Credential and signature. The nonce follows from the message, so that the vectors are reproducible."""
    nonce, hashed = (int.from_bytes(sha256(prefix + message), "big") for prefix in (b"nonce", b""))
    r = ec.derive_private_key(nonce, ec.SECP256R1()).public_key().public_numbers().x
    s = (hashed + r * case.secret) * pow(nonce, -1, ORDER) % ORDER
    s = sorted([s, ORDER - s])[case.has_other_s]
    public = ec.derive_private_key(case.secret, ec.SECP256R1()).public_key()
    credential = public.public_bytes(Encoding.X962, PublicFormat.CompressedPoint)
    return credential + r.to_bytes(32, "big") + s.to_bytes(32, "big")


def eddsa(case: Case, message: bytes) -> bytes:
    """Credential and signature."""
    key = Ed25519PrivateKey.from_private_bytes(case.secret.to_bytes(32, "big"))
    signature = key.sign(message)
    s = int.from_bytes(signature[32:], "little") + case.has_other_s * verify.L
    public = key.public_key().public_bytes(Encoding.Raw, PublicFormat.Raw)
    return b"\xed" + public + signature[:32] + s.to_bytes(32, "little")


@functools.cache
def rsa_primes(secret: int) -> tuple[int, int]:
    """Two numbers of 1,024 bits that follow from the secret and pass Fermat's test."""
    starts = (int.from_bytes(sha256(f"{secret} {n}".encode()) * 4, "big") | 3 << 1022 | 1 for n in (1, 2))
    p, q = (next(n for n in itertools.count(start, 2) if pow(2, n - 1, n) == 1) for start in starts)
    return p, q


def rs256(case: Case, message: bytes) -> bytes:
    """Credential, modulus and signature. The other `s` is one with SHA-512."""
    p, q = rsa_primes(case.secret)
    d = pow(65537, -1, (p - 1) * (q - 1))
    public = rsa.RSAPublicNumbers(65537, p * q)
    key = rsa.RSAPrivateNumbers(p, q, d, d % (p - 1), d % (q - 1), pow(q, -1, p), public).private_key()
    modulus = (p * q).to_bytes(256, "big")
    signature = key.sign(message, padding.PKCS1v15(), SHA512() if case.has_other_s else SHA256())
    return b"\x52" + sha256(modulus) + modulus + signature


def foreign_modulus(case: Case, message: bytes) -> bytes:
    """The credential of one key, with the modulus and the signature of another."""
    return rs256(case, message)[:33] + rs256(replace(case, secret=1002), message)[33:]


def weak(_case: Case, _message: bytes) -> bytes:
    """The identity as key, under which R = G and s = 1 satisfy the equation for every message."""
    one = (1).to_bytes(32, "little")
    return b"\xed" + one + b"\x58" + b"\x66" * 31 + one


def key_of(credential: bytes, origin: str) -> str:
    """The key under which sites list the credential."""
    hashes = (sha256(b"qb/passkey/1\0" + bytes([n]) + credential + origin.encode()) for n in itertools.count())
    x, y, z, _ = verify.times(8, next(filter(None, map(verify.decompress, hashes))))
    x, y = (value * pow(z, -1, verify.P) % verify.P for value in (x, y))
    return verify.base64url((y | (x & 1) << 255).to_bytes(32, "little"))


def vector(algorithm: str, name: str, case: Case) -> str:
    """One line of the file."""
    sign = {"ES256": es256, "EdDSA": eddsa, "weak": weak, "RS256": rs256, "RSA": foreign_modulus}[algorithm]
    origin = case.origin.replace("/", "\\/") if case.escapes_slashes else case.origin
    challenge = verify.base64url(case.challenge)
    client = f'{{"type":"{case.kind}","challenge":"{challenge}","origin":"{origin}"{case.members}}}'.encode()
    authenticator = sha256(case.rp_id.encode()) + case.flags_and_rest
    signed = sign(case, authenticator + sha256(client))
    sig = base64.b64encode(signed + bytes([len(authenticator)]) + authenticator + client).decode()
    key = key_of(sign(replace(case, secret=Case.secret), b"")[:33], case.listed_origin or case.origin)
    return json.dumps({"name": f"{algorithm}: {name}", "valid": name in VALID, "key": key, "sig": sig})


def main() -> None:
    """Writes or compares the file."""
    lines = [vector(algorithm, *named) for algorithm in ("ES256", "EdDSA") for named in (VALID | FORGED).items()]
    lines.append(vector("weak", "small order", Case()))
    lines.append(vector("RSA", "another modulus", Case()))
    names = ("plain", "another body", "another credential", "the other s")
    lines += [vector("RS256", name, (VALID | FORGED)[name]) for name in names]
    text = "[\n" + ",\n".join(lines) + "\n]\n"
    if sys.argv[1:] == ["--write"]:
        FILE.write_text(text)
    elif FILE.read_text() != text:
        sys.exit(f"{FILE} is out of date: run passkeys.py --write")
    print(f"{len(lines)} vectors passed")


if __name__ == "__main__":
    main()
