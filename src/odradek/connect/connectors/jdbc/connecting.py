"""Creates the SQLAlchemy engine for an address, with its TLS mode and session settings."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Mapping
from contextlib import closing
from typing import TYPE_CHECKING, Any, final

from odradek.base.errors import SettingError
from odradek.connect.connectors.jdbc.address import MYSQL_DRIVER, POSTGRESQL_DRIVER, DatabaseAddress
from odradek.connect.connectors.jdbc.library import sqlalchemy
from odradek.connect.connectors.postgres.text_format import SESSION_SETTINGS
from odradek.connect.connectors.tls import Tls
from odradek.connect.converters.json_text import json_text
from odradek.connect.plugin.errors import ConnectError

if TYPE_CHECKING:
    from sqlalchemy import Engine


@final
class JsonText(str):
    """A value for a JSON column that is already serialized."""

    __slots__ = ()


@final
class Connections:
    """Opens the connections of one engine."""

    def __init__(self, address: DatabaseAddress) -> None:
        """Raises SettingError if the TLS settings cannot be applied, and ModuleNotFoundError if the driver is missing."""
        self._address = address
        self._attempts = tls_attempts(address.driver, address.tls)
        self._arguments: Mapping[str, Any] = {}
        query = {**address.query, **({"charset": "utf8mb4"} if address.driver.startswith("mysql") else {})}
        url = sqlalchemy.URL.create(address.driver, address.user, address.password, address.host, address.port, address.database, query)
        options: dict[str, Any] = {}
        if address.driver == "sqlite":
            # The calls are sequential, but each comes from whichever thread is free.
            options["connect_args"] = {"check_same_thread": False}
        elif address.driver == POSTGRESQL_DRIVER and address.startup:
            startup = dict(address.startup)
            named = {"application_name": startup.pop("application_name")} if "application_name" in startup else {}
            options["connect_args"] = {"startup_params": startup, **named}
        if address.driver.startswith(("sqlite", "mysql")):
            # JSON stays text, so that no number in it passes through a float.
            options["json_deserializer"] = str
            options["json_serializer"] = lambda value: str(value) if isinstance(value, JsonText) else json_text(value)
        self.engine: Engine = sqlalchemy.create_engine(url, pool_pre_ping=True, **options)
        sqlalchemy.event.listen(self.engine, "do_connect", self._connect)

    def type_modifiers(self, query: str) -> list[int] | None:
        """The type modifier of each column of a PostgreSQL query; None with another driver. The engine must have connected before.

        The DB-API does not report the scale of a `numeric`, but pg8000's native interface does.
        """
        if self._address.driver != POSTGRESQL_DRIVER:
            return None
        from pg8000 import native  # type: ignore[import-untyped]

        try:
            with closing(native.Connection(**self._arguments)) as connection:
                connection.run(query)
                return [column["type_modifier"] for column in connection.columns]
        except native.InterfaceError as error:
            raise ConnectionError(str(error)) from error

    def _connect(self, dialect: Any, _: object, positional: list[Any], named: dict[str, Any]) -> Any:
        connection = self._first_that_connects(lambda arguments: dialect.connect(*positional, **arguments), named)
        if dialect.name == "postgresql":
            with closing(connection.cursor()) as cursor:
                cursor.execute("; ".join(SESSION_SETTINGS))
            connection.commit()
        return connection

    def _first_that_connects(self, connect: Callable[[Mapping[str, Any]], Any], named: Mapping[str, Any]) -> Any:
        for attempt in self._attempts:
            self._arguments = {**named, **attempt}
            try:
                return connect(self._arguments)
            except Exception as error:  # each driver has its own classes
                if attempt is not self._attempts[-1]:
                    continue
                if (reason := tls_failure(error)) is not None:
                    raise ConnectError(
                        f"cannot connect to {self._address.host} with TLS mode {self._address.tls.mode}: {reason}. "
                        "Check the server's TLS configuration; a private CA needs tls.ca.file."
                    ) from error
                raise
        raise AssertionError("there is at least one attempt")


def tls_attempts(driver: str, tls: Tls) -> list[dict[str, Any]]:
    """The driver's TLS arguments for each connection attempt, in order.

    Raises:
        SettingError: a file cannot be used, or TLS is required with a driver that is not known.
    """
    if driver not in (POSTGRESQL_DRIVER, MYSQL_DRIVER):
        if tls.is_required and driver != "sqlite":
            if not driver.startswith("postgresql+psycopg"):
                raise SettingError(f"TLS settings cannot be applied to the driver {driver}: use its own URL options")
            files = {"sslrootcert": tls.ca_file, "sslcert": tls.certificate_file, "sslkey": tls.key_file, "sslpassword": tls.key_password}
            return [{"sslmode": tls.mode, **{name: value for name, value in files.items() if value}}]
        return [{}]
    if tls.mode == "prefer" and tls.certificate_file is None:
        return [{}]  # the default of both drivers
    plaintext: dict[str, Any] = {"ssl_context": False} if driver == POSTGRESQL_DRIVER else {"ssl_disabled": True}
    if tls.mode == "disable":
        return [plaintext]
    encrypted = {"ssl_context" if driver == POSTGRESQL_DRIVER else "ssl": tls.context()}
    return {"allow": [plaintext, encrypted], "prefer": [encrypted, plaintext]}.get(tls.mode, [encrypted])


def tls_failure(error: BaseException) -> str | None:
    """The reason, if this is a TLS error that a retry would not fix."""
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, ssl.SSLCertVerificationError):
            return cause.verify_message
        cause = cause.__cause__ or cause.__context__
    return "the server does not support TLS" if "refuses SSL" in str(error) or "SSL is required" in str(error) else None
