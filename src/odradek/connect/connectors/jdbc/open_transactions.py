"""Lists the transactions of PostgreSQL or MySQL that can still commit rows before a visible one. Every call blocks."""

from __future__ import annotations

import random
import secrets
import time
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, final

from odradek.connect.connectors.jdbc.late_commits import Listing
from odradek.connect.connectors.jdbc.table_selection import TableName
from odradek.connect.databases.database import is_passing, reason_of
from odradek.connect.databases.library import sqlalchemy
from odradek.connect.databases.postgres.text_format import quoted

if TYPE_CHECKING:
    from sqlalchemy import Connection

# InnoDB refreshes its list of transactions only after no session has read it for 0.1 seconds. The spread keeps several tasks apart.
LISTING_PAUSE_S: Final = (0.11, 0.25)
_MYSQL_MISSING_PRIVILEGE: Final = 1227
_ALTERNATIVE: Final = "or set open.transactions=ignore if the source may miss such rows"
_REPLICA: Final = f"a replica cannot see the open transactions of its primary. Connect to the primary, {_ALTERNATIVE}"

# Every role can read these columns. `nextval` locks its sequence like a write. Autovacuum has no user.
_POSTGRES_RUNNING: Final = """
    SELECT DISTINCT virtualtransaction, pid, usename, application_name
    FROM pg_locks JOIN pg_stat_activity USING (pid)
    WHERE datname = current_database() AND usesysid IS NOT NULL AND pid <> pg_backend_pid()
        AND (mode = 'RowExclusiveLock' OR locktype = 'virtualxid' AND :includes_readers)
    ORDER BY pid"""
_POSTGRES_PREPARED: Final = "SELECT transaction::text, gid FROM pg_prepared_xacts WHERE database = current_database() ORDER BY prepared"
# The sequences that a column owns or has in its default. Hibernate fills any other column from TABLE_seq, in blocks of its increment.
_POSTGRES_BLOCK_SEQUENCES: Final = """
    SELECT seqrelid::regclass::text, seqcache, seqincrement
    FROM pg_attribute LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum), pg_sequence
    WHERE attrelid = to_regclass(:table) AND attname = :column AND (seqcache > 1 OR seqincrement > 1) AND (
        seqrelid = to_regclass(pg_get_serial_sequence(:table, :column))
        OR seqrelid IN (SELECT refobjid FROM pg_depend WHERE classid = 'pg_attrdef'::regclass AND objid = pg_attrdef.oid)
        OR seqrelid = to_regclass(:hibernate_sequence) AND NOT atthasdef AND attidentity = '')"""
_POSTGRES_SUBSCRIBED: Final = """
    SELECT count(*) FROM pg_subscription_rel
    WHERE srrelid = to_regclass(:table) OR srrelid IN (SELECT relid FROM pg_partition_tree(to_regclass(:table)))"""
# A statement gets its time and its AUTO_INCREMENT values before InnoDB knows it.
_MYSQL_STATEMENTS: Final = """
    SELECT id, user, CRC32(info) FROM information_schema.processlist
    WHERE id <> CONNECTION_ID() AND info IS NOT NULL AND info NOT LIKE 'SELECT%' ORDER BY time DESC"""
_MYSQL_TRANSACTIONS: Final = """
    SELECT '{token}', trx_id, trx_mysql_thread_id, trx_started, trx_rows_modified, trx_mysql_thread_id = CONNECTION_ID(), trx_query
    FROM information_schema.innodb_trx ORDER BY trx_started"""


@final
class OpenTransactions:
    """One for all tables of a task. In PostgreSQL, `now()` is the start of a transaction, so `has_timestamps` includes the readers."""

    def __init__(self, *, is_mysql: bool, has_timestamps: bool) -> None:
        self._is_mysql = is_mysql
        self._has_timestamps = has_timestamps
        self._due_s = 0.0
        self._latest: Listing | None = None

    def problem(self, connection: Connection) -> str | None:
        """Why the listings would be incomplete, and the remedy. Raises the driver's transient errors."""
        try:
            is_replica = connection.scalar(sqlalchemy.text("SELECT @@read_only" if self._is_mysql else "SELECT pg_is_in_recovery()"))
            self._list(connection)
        except sqlalchemy.exc.DBAPIError as error:
            if is_passing(error):
                raise
            if error.orig is not None and error.orig.args[:1] == (_MYSQL_MISSING_PRIVILEGE,):
                user, _, host = str(connection.scalar(sqlalchemy.text("SELECT CURRENT_USER()"))).rpartition("@")
                return f"its user cannot see open transactions. Run `GRANT PROCESS ON *.* TO '{user}'@'{host}'`, {_ALTERNATIVE}"
            return f"the open transactions cannot be listed: {reason_of(error)}. Correct that, {_ALTERNATIVE}"
        return None if is_replica in (0, "OFF") else _REPLICA

    def tables_problem(self, connection: Connection, incrementing_columns: Mapping[TableName, str | None]) -> str | None:
        """Why a later transaction can give a row an earlier position, and the remedy. A table with a timestamp has no column here."""
        if self._is_mysql:
            return None
        problems = (self._table_problem(connection, table, column) for table, column in incrementing_columns.items())
        return next(filter(None, problems), None)

    def _table_problem(self, connection: Connection, table: TableName, incrementing_column: str | None) -> str | None:
        if connection.scalar(sqlalchemy.text(_POSTGRES_SUBSCRIBED), {"table": _quoted(table)}):
            return f"logical replication fills the table {table}. Connect to its publisher, use postgres-changes, {_ALTERNATIVE}"
        if incrementing_column is None:
            return None
        hibernate_sequence = _quoted(table._replace(name=f"{table.name}_seq"))
        names = {"table": _quoted(table), "column": incrementing_column, "hibernate_sequence": hibernate_sequence}
        for sequence, cache, increment in _rows(connection, _POSTGRES_BLOCK_SEQUENCES, **names):
            if cache > 1:
                return f"each session caches values of the sequence {sequence}. Run `ALTER SEQUENCE {sequence} CACHE 1`, {_ALTERNATIVE}"
            return (
                f"the sequence {sequence} has the increment {increment}, with which an application such as Hibernate reserves ids in "
                f"blocks. Use mode=timestamp+incrementing or postgres-changes, {_ALTERNATIVE}"
            )
        return None

    def latest(self, connection: Connection) -> Listing | None:
        """List them again if that is due. The connection's next statement gets a later snapshot."""
        if time.monotonic() >= self._due_s:
            self._latest = self._list(connection) or self._latest
        return self._latest

    def _list(self, connection: Connection) -> Listing | None:
        connection.rollback()
        started_s = time.monotonic()
        try:
            return self._list_mysql(connection, started_s) if self._is_mysql else self._list_postgres(connection, started_s)
        finally:
            self._due_s = time.monotonic() + (random.uniform(*LISTING_PAUSE_S) if self._is_mysql else 0.0)
            connection.rollback()

    def _list_postgres(self, connection: Connection, started_s: float) -> Listing:
        running = {
            key: f"the transaction of the process {pid} (user {user}, application {application or 'unknown'}). "
            f"If it is abandoned, run `SELECT pg_terminate_backend({pid})`"
            for key, pid, user, application in _rows(connection, _POSTGRES_RUNNING, includes_readers=self._has_timestamps)
        }
        prepared = {
            key: f"the prepared transaction '{name}'. Commit it or roll it back" for key, name in _rows(connection, _POSTGRES_PREPARED)
        }
        return Listing(started_s, running, prepared)

    def _list_mysql(self, connection: Connection, started_s: float) -> Listing | None:
        """None if InnoDB has returned an earlier list, which lacks this very query."""
        statements = {
            f"{session} {checksum}": f"a statement of the connection {session} (user {user}). If it hangs, run `KILL {session}`"
            for session, user, checksum in _rows(connection, _MYSQL_STATEMENTS)
        }
        connection.exec_driver_sql("START TRANSACTION WITH CONSISTENT SNAPSHOT")
        token, is_current, writers = secrets.token_hex(8), False, {}
        for _, key, session, started, changed_rows, is_own, query in _rows(connection, _MYSQL_TRANSACTIONS.format(token=token)):
            is_current = is_current or (is_own and token in (query or ""))
            if changed_rows and session:
                writers[str(key)] = (
                    f"the transaction of the connection {session}, open since {started}. If it is abandoned, run `KILL {session}`"
                )
            elif changed_rows:
                writers[str(key)] = f"a prepared transaction, open since {started}. `XA RECOVER` lists it"
        return Listing(started_s, statements, writers) if is_current else None


def _quoted(table: TableName) -> str:
    return ".".join(quoted(part) for part in table if part)


def _rows(connection: Connection, query: str, **parameters: object) -> Sequence[Any]:
    return connection.execute(sqlalchemy.text(query), parameters).all()
