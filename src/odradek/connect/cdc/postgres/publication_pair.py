"""The SQL for the two publications that the connector creates, and for the event triggers that maintain them. It does no I/O.

The main publication sends all operations, and lists only tables with a replica identity. Its companion sends inserts and truncations,
which need no identity, of all tables or of the listed ones. Comments mark both, so that a user's publication is never changed this way.

The triggers run in the application's DDL transaction. A table therefore joins the main publication before its first update, and leaves it
together with its key. They never fail that DDL, and wait for a lock for less than the default `deadlock_timeout`.
"""

from __future__ import annotations

from hashlib import sha256
from typing import Final, final

from odradek.connect.cdc.postgres.replica_identity import CAN_BE_PUBLISHED, HAS_IDENTITY, LINEAGE
from odradek.connect.databases.postgres.text_format import quoted

SCHEMA: Final = "odradek_cdc"
LOCK_TIMEOUT_MS: Final = 200
_NAME_BYTES_MAX: Final = 63
# Existing databases have these texts.
_MAIN_COMMENT: Final = "Odradek lists the tables that have a replica identity here."
_COMPANION_COMMENT: Final = "Odradek publishes the inserts of tables without a replica identity here."

# DDL locks each table whose identity it changes, also through a cascade.
_LOCKED_TABLES: Final = f"""ARRAY(
    SELECT c.oid FROM pg_locks k JOIN pg_class c ON c.oid = k.relation WHERE k.pid = pg_backend_pid() AND {CAN_BE_PUBLISHED}
        AND k.mode IN ('ShareUpdateExclusiveLock', 'ShareLock', 'ShareRowExclusiveLock', 'AccessExclusiveLock'))"""
_DECLARATIONS: Final = "DECLARE leaf record; member regclass; touched oid[]; withdrawn oid[] := '{}';"


@final
class PublicationPair:
    """Statements are plain SQL, without the driver's escapes."""

    def __init__(self, name: str) -> None:
        self.main = name
        self.companion = _suffixed(name, "_inserts")
        self.trigger = _suffixed(name, "_after_ddl")
        self._unlogged_trigger = _suffixed(name, "_before_ddl")
        self.function = f"{SCHEMA}.{quoted(name)}()"
        self.is_managed = f"EXISTS (SELECT FROM pg_publication o WHERE {_is_marked('o', name, _MAIN_COMMENT)})"
        # A leftover companion for all tables must not widen a publication that a user has created under the main name.
        is_companion = f"{_is_marked('i', self.companion, _COMPANION_COMMENT)} AND (NOT i.puballtables OR {self.is_managed})"
        self.companion_row = f"SELECT i.oid, i.xmin, i.puballtables FROM pg_publication i WHERE {is_companion}"

    def leaves(self, condition: str = "TRUE") -> str:
        """The tables that store rows. `listed` has the main publication's members that include a table."""
        return f"""
            SELECT c.oid AS id, l.lineage, {HAS_IDENTITY} AS has_identity,
                ARRAY(SELECT prrelid FROM pg_publication_rel WHERE prpubid = p.oid AND prrelid = ANY (l.lineage)) AS listed,
                (i.puballtables OR EXISTS (SELECT FROM pg_publication_rel WHERE prpubid = i.oid AND prrelid = ANY (l.lineage))) IS TRUE
                    AS has_inserts
            FROM pg_publication p LEFT JOIN ({self.companion_row}) i ON TRUE
            CROSS JOIN pg_class c CROSS JOIN LATERAL (SELECT {LINEAGE} AS lineage) l
            WHERE p.pubname = {literal(self.main)} AND {CAN_BE_PUBLISHED} AND {condition}"""

    def create_main(self, *, is_via_root: bool) -> list[str]:
        """It starts empty."""
        options = " WITH (publish_via_partition_root = true)" if is_via_root else ""
        name = quoted(self.main)
        return [f"CREATE PUBLICATION {name}{options}", f"COMMENT ON PUBLICATION {name} IS {literal(_MAIN_COMMENT)}"]

    def create_companion(self, *, has_all_tables: bool, is_via_root: bool) -> list[str]:
        scope = " FOR ALL TABLES" if has_all_tables else ""
        options = ", publish_via_partition_root = true" if is_via_root else ""
        name = quoted(self.companion)
        return [
            _block(self._drop_companion()),
            f"CREATE PUBLICATION {name}{scope} WITH (publish = 'insert, truncate'{options})",
            f"COMMENT ON PUBLICATION {name} IS {literal(_COMPANION_COMMENT)}",
        ]

    def _drop_companion(self) -> str:
        exists = f"EXISTS (SELECT FROM pg_publication i WHERE {_is_marked('i', self.companion, _COMPANION_COMMENT)})"
        return f"IF {exists} THEN DROP PUBLICATION {quoted(self.companion)}; END IF;"

    def drop(self) -> list[str]:
        """The triggers do nothing without the publications.

        Both go in one transaction. After a drop, every session lists the remaining publications at its next UPDATE, and PostgreSQL
        fails that UPDATE if one disappears meanwhile.
        """
        return [_block(f"{self._drop_companion()} DROP PUBLICATION IF EXISTS {quoted(self.main)};")]

    def create_triggers(self) -> list[str]:
        """They need a superuser. The function is not replaced, because that would keep its owner."""
        settings = f"SET search_path = pg_catalog, pg_temp SET lock_timeout = {LOCK_TIMEOUT_MS} SET jit = off"
        after, before = quoted(self.trigger), quoted(self._unlogged_trigger)
        return [
            # IF NOT EXISTS fails if another connector creates the schema at the same time.
            _block(f"CREATE SCHEMA IF NOT EXISTS {SCHEMA}; EXCEPTION WHEN unique_violation OR duplicate_schema THEN NULL;"),
            f"DROP FUNCTION IF EXISTS {self.function} CASCADE",
            f"CREATE FUNCTION {self.function} RETURNS event_trigger LANGUAGE plpgsql SECURITY DEFINER {settings} "
            f"AS {literal(self._trigger_body())}",
            f"REVOKE ALL ON FUNCTION {self.function} FROM PUBLIC",
            f"CREATE EVENT TRIGGER {after} ON ddl_command_end EXECUTE FUNCTION {self.function}",
            f"CREATE EVENT TRIGGER {before} ON ddl_command_start WHEN TAG IN ('ALTER TABLE') EXECUTE FUNCTION {self.function}",
            f"ALTER EVENT TRIGGER {after} ENABLE ALWAYS",
            f"ALTER EVENT TRIGGER {before} ENABLE ALWAYS",
        ]

    def withdraw(self) -> str:
        """Move the members that have lost their identity to the companion, as the trigger does."""
        body = f"{_DECLARATIONS} BEGIN {self._withdrawal('TRUE')} END"
        return f"DO {literal(body)}"

    def _withdrawal(self, condition: str) -> str:
        """If a partitioned table leaves the main publication, its other partitions join it."""
        return f"""
            FOR member IN SELECT DISTINCT unnest(listed) FROM ({self.leaves(condition)}) t WHERE NOT has_identity LOOP
                IF EXISTS (SELECT FROM ({self.companion_row}) i WHERE NOT i.puballtables
                        AND NOT EXISTS (SELECT FROM pg_publication_rel WHERE prpubid = i.oid AND prrelid = member)) THEN
                    {_alter(self.companion, "ADD", "member")}
                END IF;
                {_alter(self.main, "DROP", "member")}
                withdrawn := withdrawn || member::oid;
            END LOOP;
            IF withdrawn <> '{{}}' THEN {self._admission("l.lineage && withdrawn")} END IF;"""

    def _admission(self, condition: str) -> str:
        return f"""
            FOR leaf IN SELECT id FROM ({self.leaves(condition)}) t WHERE has_identity AND has_inserts AND listed = '{{}}' LOOP
                {_alter(self.main, "ADD", "leaf.id::regclass")}
            END LOOP;"""

    def _trigger_body(self) -> str:
        """PostgreSQL rejects SET UNLOGGED for a listed table, and only the statement's text names the table before it runs.

        A table that is removed by mistake is locked by that, so it is added again at the end of the statement.
        """
        is_touched = "c.oid = ANY (touched)"
        return rf"""{_DECLARATIONS}
        BEGIN
            IF tg_tag LIKE '%PUBLICATION' OR NOT {self.is_managed} THEN
                RETURN;
            ELSIF tg_event = 'ddl_command_end' THEN
                touched := {_LOCKED_TABLES};
                IF touched = '{{}}' THEN RETURN; END IF;
                {self._withdrawal(is_touched)}
                {self._admission(is_touched)}
            ELSIF current_query() ~* 'set\s+unlogged' THEN
                touched := ARRAY(
                    SELECT c.oid FROM regexp_matches(current_query(), '("(?:[^"]|"")+"|[\w$]+)\s+set\s+unlogged', 'gi') m, pg_class c
                    WHERE c.relname = (parse_ident(m[1]))[1]);
                FOR leaf IN SELECT id FROM ({self.leaves(is_touched)}) t WHERE id = ANY (listed)
                        AND EXISTS (SELECT FROM ({self.companion_row}) i WHERE i.puballtables) LOOP
                    {_alter(self.main, "DROP", "leaf.id::regclass")}
                END LOOP;
            END IF;
        EXCEPTION WHEN OTHERS THEN
            RAISE LOG 'Odradek could not update the publication %: %', {literal(self.main)}, SQLERRM;
        END"""


def literal(text: str) -> str:
    """An SQL string, whatever `standard_conforming_strings` is."""
    return "E'" + text.replace("\\", "\\\\").replace("'", "''") + "'"


def _alter(publication: str, verb: str, table: str) -> str:
    """PL/pgSQL. `table` is an expression of the type regclass."""
    return f"EXECUTE {literal(f'ALTER PUBLICATION {quoted(publication)} {verb} TABLE ONLY ')} || {table}::text;"


def _is_marked(alias: str, name: str, comment: str) -> str:
    return f"{alias}.pubname = {literal(name)} AND obj_description({alias}.oid, 'pg_publication') = {literal(comment)}"


def _block(statements: str) -> str:
    return f"DO {literal(f'BEGIN {statements} END')}"


def _suffixed(name: str, suffix: str) -> str:
    """PostgreSQL would truncate a long name, and with it the suffix."""
    if len((name + suffix).encode()) <= _NAME_BYTES_MAX:
        return name + suffix
    return f"odradek_{sha256(name.encode()).hexdigest()[:32]}{suffix}"
