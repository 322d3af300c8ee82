"""A row replaces an earlier one with its key. Within one statement, that would silently lose a row which PostgreSQL rejects."""

from __future__ import annotations

import sqlite3
import weakref
from typing import final

from odradek.base.sql_labels import sql_label
from odradek.sql.engines.streaming.insert_values import InsertRecord
from odradek.sql.language.catalog.model import Source
from odradek.sql.serving.postgres.wire import messages
from odradek.sql.serving.postgres.wire.messages import PostgresError


@final
class RepeatedKeys:
    """The keys of one statement. They spill to a temporary file, and any one thread at a time may add some."""

    def __init__(self, table: Source) -> None:
        self._table = table
        self._keys = sqlite3.connect("", check_same_thread=False)
        weakref.finalize(self, self._keys.close)
        self._keys.execute("CREATE TABLE seen (key BLOB PRIMARY KEY) WITHOUT ROWID")

    def checked(self, record: InsertRecord) -> InsertRecord:
        """Raises PostgresError if an earlier record had the same key."""
        try:
            self._keys.execute("INSERT INTO seen VALUES (?)", [record.key or b""])
        except sqlite3.IntegrityError:
            message = f'duplicate key value violates the primary key of "{sql_label(self._table.name)}"'
            hint = "The statement has this key twice. Keep one row for each key, or write the later row with another statement."
            raise PostgresError(messages.UNIQUE_VIOLATION, message, hint=hint) from None
        except sqlite3.OperationalError as error:
            hint = "Free space in the server's TMPDIR."
            raise PostgresError(messages.SYSTEM_ERROR, f"the keys cannot be checked: {error}", hint=hint) from None
        return record
