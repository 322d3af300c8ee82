"""Decrypts the dynamic broker passwords that Kafka stores in ZooKeeper (`EncryptingPasswordEncoder.java`).

A value is a list of `name:value` pairs that holds the ciphertext and its parameters. The key is derived from `password.encoder.secret`.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Mapping, Sequence
from typing import Final

from odradek.base.install_hint import install_command

_CBC: Final = "AES/CBC/PKCS5PADDING"
_GCM: Final = "AES/GCM/NOPADDING"
_KEY_DERIVATION: Final = "pbkdf2withhmac"


class UndecodablePassword(Exception):
    """A password cannot be decrypted. The message gives the reason and contains no secret."""


def is_encrypted(value: str) -> bool:
    """Whether a config value was written by Kafka's password encoder."""
    return {"encryptedPassword", "cipherAlgorithm", "salt"} <= _parameters(value).keys()


def decode_password(value: str, secrets: Sequence[str]) -> str:
    """Decrypt `value` with the first of `secrets` that fits.

    Raises:
        UndecodablePassword: no secret fits, or the cipher is not supported.
    """
    parameters = _parameters(value)
    if parameters["cipherAlgorithm"].upper() not in (_CBC, _GCM):
        raise UndecodablePassword(f"the cipher {parameters['cipherAlgorithm']} is not supported")
    for secret in secrets:
        try:
            password = _decrypt(parameters, secret).decode()
            # Java counts UTF-16 code units.
            if len(password.encode("utf-16-be")) == 2 * int(parameters["passwordLength"]):
                return password
        except KeyError, ValueError:
            continue
        except ImportError as error:
            raise UndecodablePassword(f"the cryptography library is not installed: {install_command('security')}") from error
    raise UndecodablePassword("password.encoder.secret is missing or wrong")


def _parameters(value: str) -> dict[str, str]:
    return {name: text for name, _, text in (pair.partition(":") for pair in value.split(","))}


def _decrypt(parameters: Mapping[str, str], secret: str) -> bytes:
    # The library is optional, and most clusters have no dynamic passwords.
    from cryptography.exceptions import InvalidTag
    from cryptography.hazmat.primitives import ciphers, padding

    digest = parameters["keyFactoryAlgorithm"].lower().removeprefix(_KEY_DERIVATION)
    salt, vector, data = (base64.b64decode(parameters[name]) for name in ("salt", "initializationVector", "encryptedPassword"))
    key = hashlib.pbkdf2_hmac(digest, secret.encode(), salt, int(parameters["iterations"]), int(parameters["keyLength"]) // 8)
    if parameters["cipherAlgorithm"].upper() == _GCM:
        tag_size = int(parameters["authenticationTagLength"]) // 8
        mode = ciphers.modes.GCM(vector, data[-tag_size:], min_tag_length=tag_size)
        authenticated = ciphers.Cipher(ciphers.algorithms.AES(key), mode).decryptor()
        try:
            return authenticated.update(data[:-tag_size]) + authenticated.finalize()
        except InvalidTag as error:
            raise ValueError from error
    decryptor = ciphers.Cipher(ciphers.algorithms.AES(key), ciphers.modes.CBC(vector)).decryptor()
    unpadder = padding.PKCS7(128).unpadder()
    return unpadder.update(decryptor.update(data) + decryptor.finalize()) + unpadder.finalize()
