"""The registry's errors, with the codes and messages of Confluent's registry. Programs match on parts of the messages."""

from __future__ import annotations

from collections.abc import Sequence
from enum import IntEnum
from typing import final


class Code(IntEnum):
    """The `error_code` of a response. Its first three digits are the HTTP status."""

    BAD_REQUEST = 400
    SUBJECT_NOT_FOUND = 40401
    VERSION_NOT_FOUND = 40402
    SCHEMA_NOT_FOUND = 40403
    SUBJECT_SOFT_DELETED = 40404
    SUBJECT_NOT_SOFT_DELETED = 40405
    VERSION_SOFT_DELETED = 40406
    VERSION_NOT_SOFT_DELETED = 40407
    NO_SUBJECT_CONFIG = 40408
    NO_SUBJECT_MODE = 40409
    ASSOCIATION_NOT_FOUND = 40410
    INCOMPATIBLE = 409
    INCOMPATIBLE_SINCE_8_2 = 40901
    ASSOCIATION_FOR_RESOURCE = 40903
    ASSOCIATION_FOR_SUBJECT = 40904
    STRONG_ASSOCIATION = 40905
    NO_ACTIVE_VERSION = 40907
    ASSOCIATION_FROZEN = 40908
    INVALID_SCHEMA = 42201
    INVALID_VERSION = 42202
    INVALID_LEVEL = 42203
    INVALID_MODE = 42204
    NOT_PERMITTED = 42205
    REFERENCED = 42206
    ID_MISMATCH = 42207
    INVALID_SUBJECT = 42208
    SCHEMA_TOO_LARGE = 42209
    INVALID_RULES = 42210
    CONTEXT_NOT_EMPTY = 42211
    INVALID_ASSOCIATION = 42212
    STORE_FAILED = 50001
    TIMED_OUT = 50002
    FORWARDING_FAILED = 50003
    LEADER_UNKNOWN = 50004
    PASSIVE = 50301


@final
class Refusal(Exception):
    """A rejected request."""

    def __init__(self, code: Code, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.message = message


def subject_not_found(subject: str) -> Refusal:
    return Refusal(Code.SUBJECT_NOT_FOUND, f"Subject '{subject}' not found.")


def version_not_found(version: int) -> Refusal:
    return Refusal(Code.VERSION_NOT_FOUND, f"Version {version} not found.")


def schema_not_found(wanted: int | str | None = None) -> Refusal:
    return Refusal(Code.SCHEMA_NOT_FOUND, "Schema not found" if wanted is None else f"Schema {wanted} not found")


def invalid_schema(why: str) -> Refusal:
    return Refusal(Code.INVALID_SCHEMA, f"Invalid schema: {why}")


def incompatible(code: Code, subject: str, messages: Sequence[str]) -> Refusal:
    """`code` is 409 or 40901, depending on the release of Confluent's registry to be matched."""
    earlier = f'Schema being registered is incompatible with an earlier schema for subject "{subject}"'
    return Refusal(code, f"{earlier}, details: [{', '.join(messages)}]")


def referenced(subject: str, version: int) -> Refusal:
    key = f"{{magic=1,keytype=SCHEMA,subject={subject},version={version}}}"
    return Refusal(Code.REFERENCED, f"One or more references exist to the schema {key}.")
