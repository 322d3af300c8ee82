"""Serializes a key or value from its JSON text. Without a schema, numbers are never parsed, so they keep their digits."""

from __future__ import annotations

import re
from binascii import a2b_base64
from collections.abc import Callable
from typing import Final

import msgspec

from odradek.base.dependency_errors import dependency_failure
from odradek.rest.errors import RestError
from odradek.serde.errors import RegistryError, SerdeError, UnfitValue

Encode = Callable[[bytes], bytes | None]

NULL: Final = msgspec.Raw(b"null")
_string: Final = msgspec.json.Decoder(str).decode
_STRING: Final = re.compile(rb'"(?:[^"\\]++|\\.)*+"')
# The Protobuf runtime names fields only in its messages.
_PROTOBUF_FIELD: Final = re.compile(r'(?:Failed to parse (?=\w+ field)|has no field named ")(\w+)')


def binary(text: bytes) -> bytes:
    try:
        digits = _string(text)
        return a2b_base64(digits + "=" * (-len(digits) % 4), strict_mode=True)
    except ValueError, msgspec.DecodeError:
        raise ValueError(f"{text.decode():.40} is not a valid base64 string") from None


def compact(text: bytes) -> bytes:
    """Normalize whitespace and escapes, so that a key's partition does not depend on the caller's JSON library."""
    if b"\\" in text:
        text = _STRING.sub(lambda found: msgspec.json.encode(_string(found[0])), text)
    return msgspec.json.format(text, indent=-1)


SCHEMALESS: Final[dict[str, Encode]] = {"binary": binary, "json": compact, "string": lambda text: _string(text).encode()}


def serialized(encode: Encode, text: bytes, part: str) -> bytes | None:
    """Raises RestError with the field that is invalid, starting with `part`."""
    try:
        return None if text == b"null" else encode(text)
    except RegistryError:
        raise
    except (SerdeError, ValueError, ArithmeticError, RecursionError, msgspec.DecodeError) as error:
        if dependency_failure(error):
            raise
        path, reason = (
            (error.path, error.reason) if isinstance(error, UnfitValue) else (".".join(_PROTOBUF_FIELD.findall(str(error))), error)
        )
        field = (part + path if path[:1] in ("", "[") else f"{part}.{path}").encode(errors="backslashreplace").decode()
        raise RestError(400, f"{field}: {reason}", field=field) from error
