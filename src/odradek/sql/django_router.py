"""Sends a Django application's reads to a followed database, without hiding the application's own writes from it.

With the databases `default` and `replica` in `settings.py`:

    DATABASE_ROUTERS = ["odradek.sql.django_router.ReplicaRouter"]

A view that saves an order and then lists the orders writes to PostgreSQL, waits once for the replica, and reads there.
docs/read-replica.md is the guide. This module imports only Django.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, TypeAlias

from django.core.signals import request_started
from django.db import NotSupportedError, ProgrammingError, connections
from django.db.backends.base.creation import TEST_DATABASE_PREFIX

_Execute: TypeAlias = Callable[[str, Any, bool, dict[str, Any]], Any]
# The state is kept on Django's connection objects, of which each thread has its own.
_IS_CURRENT: Final = "odradek_is_current"
_HAS_WRAPPERS: Final = "odradek_has_wrappers"


class ReplicaRouter:
    """To change one of the attributes, name a subclass in `DATABASE_ROUTERS`."""

    # The keys in `DATABASES`.
    primary: str = "default"
    replica: str = "replica"
    # Whether to wait for the replica before a request's first read, and after each statement on the primary.
    waits_for_writes: bool = True
    # The wait reads this table, which the source must follow. The name is SQL.
    wait_table: str = "django_migrations"

    def __init__(self) -> None:
        request_started.connect(self._mark_lagging)

    def db_for_read(self, model: type, **hints: object) -> str:
        primary, replica = connections[self.primary], connections[self.replica]
        is_autocommit = primary.settings_dict["AUTOCOMMIT"] if primary.connection is None else primary.autocommit
        if primary.in_atomic_block or not is_autocommit:
            # Only that connection sees the uncommitted rows.
            return self.primary
        if self._is_under_test(primary.settings_dict, replica.settings_dict):
            return self.primary
        if not getattr(replica, _HAS_WRAPPERS, False):
            # Django's own context manager removes the last wrapper, so these must be the first.
            primary.execute_wrappers.insert(0, self._note_statement)
            replica.execute_wrappers.insert(0, self._repeat_if_rejected)
            setattr(replica, _HAS_WRAPPERS, True)
        if self.waits_for_writes and not getattr(replica, _IS_CURRENT, False):
            with replica.cursor() as cursor:
                cursor.execute(self._wait_statement)
            setattr(replica, _IS_CURRENT, True)
        return self.replica

    def db_for_write(self, model: type, **hints: object) -> str:
        return self.primary

    def allow_relation(self, first: Any, second: Any, **hints: object) -> bool | None:
        """None leaves the objects of other databases to the next router."""
        return {first._state.db, second._state.db} <= {self.primary, self.replica} or None

    def allow_migrate(self, db: str, app_label: str, **hints: object) -> bool | None:
        return False if db == self.replica else None

    def _is_under_test(self, primary: dict[str, Any], replica: dict[str, Any]) -> bool:
        """Django gives a test mirror only the name of the test database, not its host and port. No source follows that database."""
        name = str(primary["NAME"])
        is_test_database = name.startswith((TEST_DATABASE_PREFIX, primary["TEST"]["NAME"] or TEST_DATABASE_PREFIX))
        return is_test_database and replica["TEST"]["MIRROR"] == self.primary and replica["NAME"] == name

    @property
    def _wait_statement(self) -> str:
        return f"SET LOCAL ksql.query.read.your.writes = true; SELECT 1 FROM {self.wait_table} WHERE id = 0"

    def _mark_lagging(self, **arguments: object) -> None:
        setattr(connections[self.replica], _IS_CURRENT, False)

    def _note_statement(self, execute: _Execute, sql: str, params: Any, many: bool, context: dict[str, Any]) -> Any:
        self._mark_lagging()
        return execute(sql, params, many, context)

    def _repeat_if_rejected(self, execute: _Execute, sql: str, params: Any, many: bool, context: dict[str, Any]) -> Any:
        try:
            return execute(sql, params, many, context)
        except NotSupportedError, ProgrammingError:
            if sql == self._wait_statement:
                raise
            context["cursor"].cursor = connections[self.primary].cursor()
            return execute(sql, params, many, context)
