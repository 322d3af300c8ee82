"""Decides whether a database's error is certainly the fault of a row, so that `errors.tolerance=all` may skip its record.

A value that is too long (SQLSTATE 22001) is the row's fault. A revoked privilege (42501) is not: it would skip every record.
"""

from __future__ import annotations

from typing import Final

from odradek.connect.databases.database import reason_of
from odradek.connect.databases.library import sqlalchemy

# PostgreSQL's classes: cardinality, data, constraints, fields that do not match the table, check options, limits, and a trigger's RAISE.
_ROW_STATES: Final = ("21", "22", "23", "42", "44", "54", "P0")
_NO_UNIQUE_INDEX: Final = "42P10"
# A missing privilege, a missing table, and an upsert without a unique index.
_TABLE_STATES: Final = ("42501", "42P01", _NO_UNIQUE_INDEX)
# PostGIS reports an invalid geometry as an internal error.
_INTERNAL_ERROR: Final = "XX000"
_MYSQL_VALUE_CODES: Final = frozenset(
    {1118, 1153, 1264, 1265, 1267, 1292, 1300, 1366, 1367, 1406, 1411, 1416, 1441, 1690, 3037, 3140, 3157, 3616, 3617, 3643, 3854, 3988}
)
_MYSQL_CONSTRAINT_CODES: Final = frozenset({1048, 1062, 1216, 1217, 1263, 1364, 1369, 1451, 1452, 1526, 1586, 1644, 3819, 4025})
# A field that the table lacks, that is generated, or that cannot become a column.
_MYSQL_FIELD_CODES: Final = frozenset(
    {1054, 1059, 1060, 1064, 1067, 1071, 1074, 1101, 1103, 1110, 1117, 1166, 1170, 1425, 1426, 1427, 1906, 3105}
)
_MYSQL_ROW_CODES: Final = _MYSQL_VALUE_CODES | _MYSQL_CONSTRAINT_CODES | _MYSQL_FIELD_CODES


def lacks_unique_index(error: Exception) -> bool:
    return isinstance(error, sqlalchemy.exc.DBAPIError) and getattr(error.orig, "sqlstate", None) == _NO_UNIQUE_INDEX


def is_duplicate_key(error: Exception) -> bool:
    reason = reason_of(error)
    return reason.endswith("[23505]") or reason.startswith(("(1062,", "(1586,", "UNIQUE constraint failed"))


def is_row_error(error: Exception) -> bool:
    """For an error that is not transient. One without a server's code is from the conversion of a value, or from SQLite."""
    origin = error.orig if isinstance(error, sqlalchemy.exc.DBAPIError) else None
    if origin is None:
        return True
    if origin.args and isinstance(origin.args[0], int):
        return origin.args[0] in _MYSQL_ROW_CODES
    state: str | None = getattr(origin, "sqlstate", None)
    if state is None:
        return True
    if state == _INTERNAL_ERROR:
        return "geometry" in str(origin).lower()
    return state.startswith(_ROW_STATES) and state not in _TABLE_STATES
