"""The P-256 keys for signatures and encryption. Using one needs the extra `handfast[crypto]`."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from ._arguments import as_bytes

if TYPE_CHECKING:
    from . import _p256

File = str | os.PathLike[str]

CREATE = "create a pair with: handfast keypair create NAME"


class PublicKey:
    """A key that verifies signatures, or that messages are encrypted to."""

    def __init__(self, key: _p256.Public) -> None:
        from . import _p256

        self._key = key
        self.der = _p256.to_der(key)
        """The key as a SubjectPublicKeyInfo."""
        self.id = hashlib.sha256(self.der).hexdigest()[:16]
        """The ID by which messages and the server's tools name the key."""

    @staticmethod
    def read(path: File) -> PublicKey:
        """Reads a file from `handfast keypair create` or `openssl pkey -pubout`. Raises `ValueError` for any other."""
        return _read(path, PublicKey.from_pem)

    @staticmethod
    def from_pem(text: str | bytes) -> PublicKey:
        from . import _p256

        pem = as_bytes("text", text)
        if b"PRIVATE KEY-----" in pem:
            raise ValueError("this is a private key, but a P-256 public key is needed, such as NAME.pub")
        if b"CERTIFICATE-----" in pem:
            raise ValueError("this is a certificate, but a P-256 public key is needed; see: openssl x509 -pubkey")
        return PublicKey._of(_p256.public_key(pem, is_pem=True))

    @staticmethod
    def from_der(der: bytes) -> PublicKey:
        from . import _p256

        return PublicKey._of(_p256.public_key(as_bytes("der", der), is_pem=False))

    @staticmethod
    def _of(key: _p256.Public | None) -> PublicKey:
        if key is None:
            raise ValueError(f"this is not a P-256 public key; {CREATE}")
        return PublicKey(key)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, PublicKey) and self.der == other.der

    def __hash__(self) -> int:
        return hash(self.der)

    def __repr__(self) -> str:
        return f"<PublicKey {self.id}>"


class PrivateKey:
    """A key that signs or decrypts messages."""

    def __init__(self, key: _p256.Private) -> None:
        self._key = key
        self.public_key = PublicKey(key.public_key())

    @staticmethod
    def generate() -> PrivateKey:
        """Creates a key that exists only in this process."""
        from . import _p256

        return PrivateKey(_p256.generate())

    @staticmethod
    def read(path: File) -> PrivateKey:
        """Reads a file from `handfast keypair create` or OpenSSL. Raises `ValueError` for any other."""
        return _read(path, PrivateKey.from_pem)

    @staticmethod
    def from_pem(text: str | bytes) -> PrivateKey:
        from . import _p256

        pem = as_bytes("text", text)
        if key := _p256.private_key(pem):
            return PrivateKey(key)
        if b"ENCRYPTED PRIVATE KEY-----" in pem or b"4,ENCRYPTED" in pem:
            raise ValueError(
                "this key has a passphrase, but a P-256 private key without one is needed; see: openssl pkey"
            )
        if b"PUBLIC KEY-----" in pem:
            raise ValueError("this is a public key, but a P-256 private key is needed, such as NAME.key")
        raise ValueError(f"this is not a P-256 private key; {CREATE}")

    def __repr__(self) -> str:
        return f"<PrivateKey {self.public_key.id}>"


class TrustedKeys:
    """The public keys whose signatures a receiver accepts, by the names of their signers."""

    def __init__(self, keys: Mapping[str, PublicKey]) -> None:
        # Of two names for one key, the first counts.
        self._by_id = {key.id: (name, key) for name, key in reversed(list(keys.items()))}

    @staticmethod
    def read(path: File) -> TrustedKeys:
        """Reads one file `NAME.pub`, or all such files of a directory."""
        files = sorted(Path(path).glob("*.pub")) if os.path.isdir(path) else [Path(path)]
        if not files:
            raise ValueError(f"{path} has no file NAME.pub; copy the public key of each signer there")
        return TrustedKeys({file.name.removesuffix(".pub"): PublicKey.read(file) for file in files})


# The arguments that take a key or its file.
Sign = PrivateKey | File | None
EncryptTo = PublicKey | File | None


def as_private_key(name: str, value: object) -> PrivateKey:
    return value if isinstance(value, PrivateKey) else PrivateKey.read(_as_file(name, value, PrivateKey))


def as_public_key(name: str, value: object) -> PublicKey:
    return value if isinstance(value, PublicKey) else PublicKey.read(_as_file(name, value, PublicKey))


def as_trusted_keys(name: str, value: object) -> TrustedKeys:
    return value if isinstance(value, TrustedKeys) else TrustedKeys.read(_as_file(name, value, TrustedKeys))


def _as_file(name: str, value: object, kind: type[object]) -> File:
    if not isinstance(value, (str, os.PathLike)):
        raise TypeError(f"{name} must be a handfast.{kind.__name__} or a path, not {type(value).__name__}")
    return value


def _read[K](path: File, parse: Callable[[bytes], K]) -> K:
    if "-----BEGIN" in str(path):
        # The error below would quote the key.
        raise ValueError("this is the text of a key, and not its path; use from_pem")
    try:
        return parse(Path(path).read_bytes())
    except OSError as error:
        raise ValueError(f"the key {path} cannot be read: {error.strerror}") from error
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from None
