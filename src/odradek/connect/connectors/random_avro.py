"""Generates values of an Avro schema, following the `arg.properties` annotations of Confluent's Avro Random Generator."""

from __future__ import annotations

import re
import string
from collections.abc import Callable, Mapping
from random import Random
from typing import Any, Final

from odradek.base.errors import SettingError
from odradek.connect.data.logical_types import LOGICAL_NAMES, as_logical, scale_of
from odradek.connect.data.schema import INTEGER_BITS, Schema

# Takes the record's random numbers and its index.
Generate = Callable[[Random, int], Any]

LENGTH_MAX: Final = 10_000
_DEFAULT_LENGTHS: Final = {"min": 8, "max": 16}
_OPEN_REPEATS: Final = 8
_PROPERTIES: Final = frozenset({"options", "regex", "range", "iteration", "length", "odds", "keys", "prefix", "suffix"})
_PRINTABLE: Final = "".join(map(chr, range(32, 127)))
_TOKEN: Final = re.compile(r"\[\^?(?:\\.|[^\]\\])+\]|\\.|\{\d+(?:,\d*)?\}|\(\?:|.", re.DOTALL)
_LOGICAL_RANGES: Final = {"Date": (0, 30_000), "Time": (0, 86_400_000), "Timestamp": (0, 2 * 10**12)}


def generator_of(avro: Any, schema: Schema, named: dict[str, Any]) -> Generate:
    """`schema` is Connect's schema for `avro`, and `named` collects the named types. Raises SettingError for an unsupported annotation."""
    if isinstance(avro, list):
        present = generator_of(next(one for one in avro if one != "null"), schema, named)
        return lambda rng, index: None if len(avro) > 1 and rng.random() < 0.5 else present(rng, index)
    if isinstance(avro, str):
        avro = named.get(avro.rpartition(".")[2]) or {"type": avro}
    if not isinstance(avro["type"], str):
        return generator_of(avro["type"], schema, named)
    if "name" in avro:
        named[avro["name"].rpartition(".")[2]] = avro
    given = avro.get("arg.properties", {})
    if unknown := given.keys() - _PROPERTIES:
        raise SettingError(f"arg.properties does not support {', '.join(sorted(unknown))}")
    generate = _generator(avro, given, schema, named)
    if schema.name in LOGICAL_NAMES and schema.type != "bytes":
        return lambda rng, index: as_logical(schema, generate(rng, index))
    if schema.type == "string":
        return lambda rng, index: f"{given.get('prefix', '')}{generate(rng, index)}{given.get('suffix', '')}"
    return generate


def _generator(avro: Mapping[str, Any], given: Mapping[str, Any], schema: Schema, named: dict[str, Any]) -> Generate:
    if "options" in given or avro["type"] == "enum":
        options = given.get("options", avro.get("symbols"))
        if not isinstance(options, list) or not options:
            raise SettingError("options must be a list that is not empty; files of options are not supported")
        values = [one.encode("iso-8859-1") if schema.type == "bytes" else float(one) if "float" in schema.type else one for one in options]
        return lambda rng, _: rng.choice(values)
    if "iteration" in given:
        return _iteration(given["iteration"], schema)
    if "regex" in given:
        return _matching(given["regex"])
    length = _length(avro.get("size") or given.get("length", _DEFAULT_LENGTHS))
    if schema.type == "struct":
        fields = {one["name"]: generator_of(one["type"], schema.by_name[one["name"]], named) for one in avro["fields"]}
        return lambda rng, index: {name: generate(rng, index) for name, generate in fields.items()}
    if schema.items is not None and schema.keys is None:
        item = generator_of(avro["items"], schema.items, named)
        return lambda rng, index: [item(rng, index) for _ in range(length(rng))]
    if schema.items is not None and schema.keys is not None:
        key = generator_of({"type": "string", "arg.properties": given.get("keys", {})}, schema.keys, named)
        item = generator_of(avro["values"], schema.items, named)
        return lambda rng, index: {key(rng, index): item(rng, index) for _ in range(length(rng))}
    return _scalar(avro, given, schema, length)


def _scalar(avro: Mapping[str, Any], given: Mapping[str, Any], schema: Schema, length: Callable[[Random], int]) -> Generate:
    bounds = given.get("range", {})
    if schema.type in INTEGER_BITS:
        half = 1 << INTEGER_BITS[schema.type] - 1
        low, high = _LOGICAL_RANGES.get((schema.name or "").rpartition(".")[2], (-half, half))
        return lambda rng, _: rng.randrange(int(bounds.get("min", low)), int(bounds.get("max", high)))
    if schema.name in LOGICAL_NAMES:
        unit, limit = 10 ** scale_of(schema), 10 ** avro["precision"]
        low, high = int(bounds["min"] * unit) if "min" in bounds else 1 - limit, int(bounds["max"] * unit) if "max" in bounds else limit
        return lambda rng, _: as_logical(schema, rng.randrange(low, high).to_bytes(limit.bit_length() // 8 + 8, signed=True))
    if schema.type == "boolean":
        return lambda rng, _: rng.random() < given.get("odds", 0.5)
    if schema.type == "bytes":
        return lambda rng, _: rng.randbytes(length(rng))
    if schema.type == "string":
        return lambda rng, _: "".join(rng.choices(string.ascii_letters, k=length(rng)))
    return lambda rng, _: rng.uniform(bounds.get("min", 0), bounds.get("max", bounds.get("min", 0) + 1))


def _length(given: int | Mapping[str, int]) -> Callable[[Random], int]:
    low, end = (given, given + 1) if isinstance(given, int) else (given.get("min", 0), given.get("max", given.get("min", 0) + 16))
    if not 0 <= low < end <= LENGTH_MAX + 1:
        raise SettingError(f"a length must be between 0 and {LENGTH_MAX}, and its min must be below its max")
    return lambda rng: rng.randrange(low, end)


def _iteration(given: Mapping[str, Any], schema: Schema) -> Generate:
    start = given["start"]
    if schema.type == "boolean":
        return lambda _, index: bool(start) ^ bool(index % 2)
    restart = given.get("restart")
    step = given.get("step", -1 if restart is not None and restart < start else 1)
    convert = float if "float" in schema.type else int

    def generate(_: Random, index: int) -> Any:
        distance = given.get("initial", start) - start + index * step
        return convert(start + (distance if restart is None else distance % (restart - start)))

    return generate


def _matching(pattern: str) -> Generate:
    """Strings that match a regular expression of literals, classes, groups, alternatives and quantifiers."""
    re.compile(pattern)  # reports unbalanced brackets
    return _alternatives(_TOKEN.findall(pattern.removeprefix("^").removesuffix("$"))[::-1])


def _alternatives(tokens: list[str]) -> Generate:
    """Consumes the reversed `tokens` up to the end of the group."""
    branches: list[list[Generate]] = [[]]
    while tokens and (token := tokens.pop()) != ")":
        if token == "|":
            branches.append([])
        elif token in ("(", "(?:"):
            branches[-1].append(_alternatives(tokens))
        elif token in "?*+" or (token[0] == "{" and len(token) > 1):
            branches[-1][-1] = _repeated(branches[-1][-1], token)
        else:
            branches[-1].append(_character(token))
    return lambda rng, index: "".join(part(rng, index) for part in rng.choice(branches))


def _character(token: str) -> Generate:
    candidates = [one for one in dict.fromkeys(_PRINTABLE + token) if re.fullmatch(token, one)]
    if not candidates:
        raise SettingError(f"no printable character matches {token} in a regex")
    return lambda rng, _: rng.choice(candidates)


def _repeated(part: Generate, quantifier: str) -> Generate:
    first, comma, last = {"?": "0,1", "*": "0,", "+": "1,"}.get(quantifier, quantifier.strip("{}")).partition(",")
    count = _length({"min": int(first), "max": (int(last) if last else int(first) + (_OPEN_REPEATS if comma else 0)) + 1})
    return lambda rng, index: "".join(part(rng, index) for _ in range(count(rng)))
