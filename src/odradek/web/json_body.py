"""Reads request bodies and parses them as JSON."""

from __future__ import annotations

import json
from typing import Final, NoReturn

from starlette.requests import Request

from odradek.base.json_value import JsonObject, JsonValue, compact_json
from odradek.web.refusal import HttpRefusal

MISSING_BODY: Final = "the request has no body, and this route needs a JSON object"


def parsed(data: bytes) -> JsonValue:
    """Parse a body in any Unicode encoding.

    Raises:
        HttpRefusal: the body is not valid JSON.
    """
    try:
        value: JsonValue = json.loads(data, parse_constant=_refuse_constant)
        if b"\\u" in data:
            # An escaped unpaired surrogate parses but cannot be serialized again, so check for that now.
            compact_json(value)
    except RecursionError:
        raise HttpRefusal(400, "the JSON body is nested too deeply") from None
    except UnicodeEncodeError:
        raise HttpRefusal(400, "the body has an unpaired surrogate in a string") from None
    except ValueError as error:
        raise HttpRefusal(400, f"the body is not valid JSON: {error}") from None
    return value


async def read_body(request: Request, bytes_max: int) -> bytes:
    """Read the whole body.

    Raises:
        HttpRefusal: the body is larger than `bytes_max`.
    """
    announced = request.headers.get("content-length", "")
    if announced.isascii() and announced.isdigit() and int(announced) > bytes_max:
        raise _too_large(bytes_max)
    parts = bytearray()
    async for part in request.stream():
        parts += part
        if len(parts) > bytes_max:
            raise _too_large(bytes_max)
    return bytes(parts)


def object_in(data: bytes) -> JsonObject:
    """Parse a body that must be a JSON object.

    Raises:
        HttpRefusal: the body is missing or is not a JSON object.
    """
    if not data.strip():
        raise HttpRefusal(422, MISSING_BODY)
    value = parsed(data)
    if value is None:
        raise HttpRefusal(422, MISSING_BODY)
    if not isinstance(value, dict):
        raise HttpRefusal(400, f"the body must be a JSON object, not {type(value).__name__}")
    return value


def _too_large(bytes_max: int) -> HttpRefusal:
    # The rest of the body is not read, so the connection cannot be reused.
    return HttpRefusal(413, f"the body is larger than {bytes_max} bytes", headers={"Connection": "close"})


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not a valid JSON value")
