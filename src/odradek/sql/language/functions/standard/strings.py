"""String functions. Positions count characters from 1, and a change of case maps each character to one character."""

from __future__ import annotations

import base64
import hashlib
import re
from functools import partial
from itertools import zip_longest
from typing import Any
from uuid import UUID

from odradek.sql.language.functions.limits import check_length, checked
from odradek.sql.language.functions.standard.library import define, define_formatted, revise
from odradek.sql.language.functions.standard.text_forms import fit_integer, formatter
from odradek.sql.sqlstates import INVALID_PARAMETER, SUBSCRIPT_ERROR, SUBSTRING_ERROR, DataError


def lower(text: str) -> str:
    return text.lower() if text.isascii() else "".join(one.lower()[0] for one in text)


def upper(text: str) -> str:
    return text.upper() if text.isascii() else "".join(min(one.upper(), one.title(), one, key=len) for one in text)


def _initcap(text: str) -> str:
    pairs = zip(" " + text, text, strict=False)
    return "".join(lower(one) if before.isalpha() or before.isdecimal() else upper(one) for before, one in pairs)


def _substring(text: Any, start: int, length: int | None = None) -> Any:
    if length is not None and length < 0:
        raise DataError("negative substring length not allowed", sqlstate=SUBSTRING_ERROR)
    return text[max(start - 1, 0) : None if length is None else max(start - 1 + length, 0)]


def _overlay(text: Any, replacement: Any, start: int, length: int | None = None) -> Any:
    if (end := start + (len(replacement) if length is None else length)) >= 2**31:
        raise OverflowError("integer out of range")
    return checked(_substring(text, 1, start - 1) + replacement + _substring(text, end))


def _pad(text: str, length: int, fill: str = " ", *, is_left: bool) -> str:
    check_length(length)
    text, missing = text[: max(length, 0)], max(length - len(text), 0)
    padding = fill and (fill * (missing // len(fill) + 1))[:missing]
    return padding + text if is_left else text + padding


def _repeat(text: str, count: int) -> str:
    check_length(len(text) * count)
    return text * count


def _replace(text: str, old: str, new: str) -> str:
    if not old:
        return text
    check_length(len(text) + text.count(old) * (len(new) - len(old)))
    return text.replace(old, new)


def _split_part(text: str, separator: str, position: int) -> str:
    if not position:
        raise DataError("field position must not be zero", sqlstate=INVALID_PARAMETER)
    pieces = text.split(separator) if separator else [text]
    return pieces[position - (position > 0)] if abs(position) <= len(pieces) else ""


def _to_array(text: str | None, separator: str | None, null: str | None = None) -> list[str | None] | None:
    if text is None:
        return None
    pieces = list(text) if separator is None or not text else text.split(separator) if separator else [text]
    return [None if one == null else one for one in pieces]


def _translate(text: str, old: str, new: str) -> str:
    # The first mention of a character counts.
    return text.translate(dict(reversed(list(zip_longest(map(ord, old), new[: len(old)])))))


def _character(code: int) -> str:
    if not code or 0xD800 <= code <= 0xDFFF:
        raise ValueError(f"requested character is not valid: {code}")
    return chr(code)


def joined(separator: str | None, *texts: str | None) -> str | None:
    if separator is None:
        return None
    present = [one for one in texts if one is not None]
    check_length(sum(map(len, present)) + len(separator) * len(present))
    return separator.join(present)


def quoted_literal(text: str | None) -> str:
    return "NULL" if text is None else checked("E" * ("\\" in text) + "'" + text.replace("'", "''").replace("\\", "\\\\") + "'")


def _format(template: str | None, *texts: str | None) -> str | None:
    remaining = list(reversed(texts))

    def replacement(found: re.Match[str]) -> str:
        if found[0] == "%%":
            return "%"
        if found[0] not in ("%s", "%L") or not remaining:
            raise DataError("format() supports %s, %L and %%, and needs an argument for each %s and %L", sqlstate=INVALID_PARAMETER)
        return quoted_literal(remaining.pop()) if found[0] == "%L" else remaining.pop() or ""

    return template and checked(re.sub("%.?", replacement, template))


def _is_hex(encoding: str) -> bool:
    if encoding.lower() not in ("hex", "base64"):
        raise ValueError("the supported encodings are hex and base64")
    return encoding.lower() == "hex"


def _encode(data: bytes, encoding: str) -> str:
    # Only a full line of base64 ends with a line break.
    return checked(data.hex() if _is_hex(encoding) else base64.encodebytes(data).decode()[: -1 if len(data) % 57 else None])


def _decode(text: str, encoding: str) -> bytes:
    return bytes.fromhex(text) if _is_hex(encoding) else base64.b64decode(re.sub("[ \t\r\n]", "", text), validate=True)


def _utf8(encoding: str) -> str:
    if encoding.lower() not in ("utf8", "utf-8"):
        raise ValueError("the supported character set is UTF8")
    return encoding


def _byte(data: bytes, index: int) -> int:
    if not 0 <= index < len(data):
        raise DataError(f"index {index} out of valid range, 0..{len(data) - 1}", sqlstate=SUBSCRIPT_ERROR)
    return data[index]


def _as_bytes(value: str | bytes) -> bytes:
    return value.encode() if isinstance(value, str) else value


define("||", "text|bytea, text|bytea -> text|bytea", lambda one, other: checked(one + other))
define("length", "text|bytea -> int", len)
define("char_length character_length", "text -> int", len)
define("octet_length", "text|bytea -> int", lambda value: len(_as_bytes(value)))
define("bit_length", "text|bytea -> int", lambda value: 8 * len(_as_bytes(value)))
define("lower", "text -> text", lower)
define("upper", "text -> text", upper)
define("initcap", "text -> text", _initcap)
define("substring substr", "text|bytea, int, int? -> text|bytea", _substring)
define("overlay", "text|bytea, text|bytea, int, int? -> text|bytea", _overlay)
define("left", "text, int -> text", lambda text, count: text[:count])
define("right", "text, int -> text", lambda text, count: text[fit_integer(32, -count) :] if count else "")
define("strpos", "text, text -> int", lambda text, part: text.find(part) + 1)
define("starts_with ^@", "text, text -> bool", str.startswith)
define("btrim", "text, text? -> text", lambda text, characters=" ": text.strip(characters))
define("ltrim", "text, text? -> text", lambda text, characters=" ": text.lstrip(characters))
define("rtrim", "text, text? -> text", lambda text, characters=" ": text.rstrip(characters))
define("lpad", "text, int, text? -> text", partial(_pad, is_left=True))
define("rpad", "text, int, text? -> text", partial(_pad, is_left=False))
define("repeat", "text, int -> text", _repeat)
define("replace", "text, text, text -> text", _replace)
define("translate", "text, text, text -> text", _translate)
define("reverse", "text -> text", lambda text: text[::-1])
define("split_part", "text, text, int -> text", _split_part)
define("string_to_array string_to_table", "text, text, text? -> text[]", _to_array, accepts_null=True)
define("ascii", "text -> int", lambda text: ord(text[:1] or "\0"))
define("chr", "int -> text", _character)
define("quote_literal", "text -> text", quoted_literal)
define("quote_nullable", "text -> text", quoted_literal, accepts_null=True)
define("md5", "text|bytea -> text", lambda value: hashlib.md5(_as_bytes(value), usedforsecurity=False).hexdigest())
for _hash in (hashlib.sha224, hashlib.sha256, hashlib.sha384, hashlib.sha512):
    define(_hash().name, "bytea -> bytea", lambda data, new=_hash: new(data).digest())
define("encode", "bytea, text -> text", _encode)
define("decode", "text, text -> bytea", _decode)
define("convert_to", "text, text -> bytea", lambda text, encoding: text.encode(_utf8(encoding)))
define("convert_from", "bytea, text -> text", lambda data, encoding: data.decode(_utf8(encoding)))
define("uuid_text", "text -> text", lambda text: str(UUID(text)))
define_formatted("concat", "any, any... -> text", formatter, partial(joined, ""))
define_formatted("concat_ws", "text, any, any... -> text", formatter, joined)
define_formatted("format", "text, any... -> text", formatter, _format)

revise("btrim", "bytea, bytea -> bytea", bytes.strip)
revise("ltrim", "bytea, bytea -> bytea", bytes.lstrip)
revise("rtrim", "bytea, bytea -> bytea", bytes.rstrip)
revise("get_byte", "bytea, int -> int", _byte)
