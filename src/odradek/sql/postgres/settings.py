"""The PostgreSQL settings of one connection. A value that the server would not honor is rejected."""

from __future__ import annotations

import re
from typing import Final, final

from odradek.sql.postgres.messages import INVALID_VALUE, UNKNOWN_OBJECT, PostgresError

# The release whose catalog and protocol the server imitates. Clients choose their catalog queries by it.
SERVER_VERSION: Final = "15.0"

# The settings that the server announces, with PostgreSQL's spelling.
REPORTED: Final = (
    *("server_version", "server_encoding", "client_encoding", "application_name", "DateStyle", "IntervalStyle", "TimeZone"),
    *("integer_datetimes", "standard_conforming_strings", "is_superuser", "default_transaction_read_only", "in_hot_standby"),
)
_DEFAULTS: Final = {
    "application_name": "",
    "bytea_output": "hex",
    "client_encoding": "UTF8",
    "client_min_messages": "notice",
    "datestyle": "ISO, MDY",
    "default_table_access_method": "heap",
    "default_transaction_isolation": "read committed",
    "default_transaction_read_only": "off",
    "extra_float_digits": "1",
    "in_hot_standby": "off",
    "integer_datetimes": "on",
    "intervalstyle": "postgres",
    "is_superuser": "off",
    "jit": "off",
    "lock_timeout": "0",
    "max_index_keys": "32",
    "max_identifier_length": "255",
    "search_path": "public",
    "server_encoding": "UTF8",
    "server_version": SERVER_VERSION,
    "server_version_num": "150000",
    "standard_conforming_strings": "on",
    "statement_timeout": "0",
    "timezone": "UTC",
    "transaction_isolation": "read committed",
    "transaction_read_only": "off",
}
_DURATION: Final = re.compile(r"([0-9]{1,9}) ?(ms|s|min|h|)")
_UNIT_S: Final = {"": 0.001, "ms": 0.001, "s": 1, "min": 60, "h": 3600}
# The values that each setting accepts. The others accept only their default. No type has a time zone, and no statement takes a lock.
_ACCEPTED: Final = {
    **dict.fromkeys(("application_name", "timezone", "intervalstyle", "lock_timeout"), ".{0,255}"),
    "client_encoding": "utf-?8|unicode|sql_ascii",
    "client_min_messages": "debug[1-5]?|log|notice|warning|error",
    "datestyle": "iso(, *[dmy]{3})?",
    "default_transaction_read_only": "on|off",
    "extra_float_digits": "[1-3]",
    "search_path": ".{0,99}public.{0,99}",
    "statement_timeout": _DURATION.pattern,
}


@final
class Settings:
    def __init__(self) -> None:
        self.values = dict(_DEFAULTS)

    def get(self, name: str) -> str:
        """Raises PostgresError for an unknown setting."""
        if name.lower() not in self.values:
            raise PostgresError(UNKNOWN_OBJECT, f'unrecognized configuration parameter "{name}"')
        return self.values[name.lower()]

    def set(self, name: str, value: str | None) -> None:
        """Set a value, or restore the default. Raises PostgresError if the setting or the value is not supported."""
        self.get(name)
        name = name.lower()
        value = _DEFAULTS[name] if value is None else value.strip("'")
        if not re.fullmatch(_ACCEPTED.get(name, re.escape(_DEFAULTS[name])), value, re.IGNORECASE):
            hint = f'The default is "{_DEFAULTS[name]}".'
            raise PostgresError(INVALID_VALUE, f'this server does not support "{value[:80]}" for the parameter "{name}"', hint=hint)
        if name not in ("client_encoding", "datestyle"):
            self.values[name] = value if name in ("application_name", "timezone", "search_path") else value.lower()

    @property
    def statement_timeout_s(self) -> float | None:
        match = _DURATION.fullmatch(self.values["statement_timeout"])
        return int(match[1]) * _UNIT_S[match[2]] or None if match else None
