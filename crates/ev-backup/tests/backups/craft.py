"""Writes files of a restic repository directly, where restic itself would take too long.

craft.py FOLDER repository KEY          makes an empty repository whose key file costs no time to open
craft.py FOLDER snapshots|index|locks   stores each line of standard input as a file of that repository

restic's `doc/design.rst` describes the format. The master key and the nonce are fixed, so the files are not secret.
"""

import base64
import functools
import hashlib
import json
import os
import subprocess
import sys

NONCE = bytes(range(1, 17))
MASTER = hashlib.sha512(b"master key of the tests").digest()
PLAIN_MAX_BYTES = 4096


@functools.cache
def key_stream(key):
    """Its first block is also the encrypted nonce."""
    command = ["openssl", "enc", f"-aes-{len(key) * 8}-ctr", "-K", key.hex(), "-iv", NONCE.hex()]
    return subprocess.run(command, input=bytes(PLAIN_MAX_BYTES), stdout=subprocess.PIPE, check=True).stdout


def encrypt(key, plain):
    """AES-256 in counter mode, and Poly1305-AES."""
    assert len(plain) <= PLAIN_MAX_BYTES
    secret = bytes(a ^ b for a, b in zip(plain, key_stream(key[:32])))
    factor, total = int.from_bytes(key[48:], "little") & 0x0FFFFFFC0FFFFFFC0FFFFFFC0FFFFFFF, 0
    for start in range(0, len(secret), 16):
        total = (total + int.from_bytes(secret[start : start + 16] + b"\1", "little")) * factor % (2**130 - 5)
    total += int.from_bytes(key_stream(key[32:48])[:16], "little")
    return NONCE + secret + (total % 2**128).to_bytes(16, "little")


def store(kind, data, name=None):
    name = name or hashlib.sha256(data).hexdigest()
    with open(os.path.join(sys.argv[1], kind, name), "wb") as file:
        file.write(data)
    return name


def text(data):
    return base64.b64encode(data).decode()


def make_repository(password):
    for kind in ["data", "index", "keys", "locks", "snapshots"]:
        os.makedirs(os.path.join(sys.argv[1], kind))
    config = {"version": 2, "id": os.urandom(32).hex(), "chunker_polynomial": "2473a87c31757d"}
    store("", encrypt(MASTER, json.dumps(config).encode()), "config")
    salt = os.urandom(64)
    key = hashlib.scrypt(password.encode(), salt=salt, n=2, r=1, p=1, dklen=64)
    master = {"encrypt": text(MASTER[:32]), "mac": {"k": text(MASTER[32:48]), "r": text(MASTER[48:])}}
    data = text(encrypt(key, json.dumps(master).encode()))
    store("keys", json.dumps({"kdf": "scrypt", "N": 2, "r": 1, "p": 1, "salt": text(salt), "data": data}).encode())


if sys.argv[2] == "repository":
    make_repository(sys.argv[3])
else:
    for line in sys.stdin.buffer:
        print(store(sys.argv[2], encrypt(MASTER, line)))
