"""The entry point of the library."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Protocol, Self, final

from odradek.base.errors import Misuse
from odradek.base.install_hint import import_hint
from odradek.config.value_text import given_text
from odradek.sql.client.result import Result
from odradek.sql.errors import SqlError
from odradek.sql.language.dialect import DIALECT_SETTING, TIME_ZONE_SETTING
from odradek.sql.language.syntax.tokens import split_statements
from odradek.sql.serving.folders.messages import Export, Folder, FolderPlan


class Backend(Protocol):
    """Runs one statement at a time."""

    on_progress: Callable[[str], None] | None

    @property
    def variables(self) -> dict[str, str]: ...

    @property
    def position(self) -> str: ...

    @property
    def is_standard(self) -> bool: ...

    def execute(self, text: str) -> Result: ...

    def plan_folder(self, folder: Folder) -> FolderPlan: ...

    def export_folder(self) -> Export: ...

    def close(self) -> None: ...


def connect(
    server: str | None = None,
    *,
    bootstrap: str | None = None,
    settings: Mapping[str, object] | None = None,
    dialect: str | None = None,
    time_zone: str | None = None,
    user: tuple[str, str] | None = None,
    token: str | None = None,
    tls_ca: str | None = None,
    run_all_queries: bool = False,
) -> Connection:
    """Connect to the SQL server at the URL `server`, or else run the engine in this process on the cluster at `bootstrap`.

    With a server, `settings` are the session's properties, and `user` (name and password), `token` and `tls_ca` secure the connection.
    Otherwise they are the engine's settings. It then runs a persistent query only when a query needs its results, or always with
    `run_all_queries`, and never while a server runs it.

    A query gives PostgreSQL's result or an error, and `time_zone` is the session's zone. `dialect="ksqldb"` selects ksqlDB's rules instead.
    """
    chosen = {DIALECT_SETTING: dialect, TIME_ZONE_SETTING: time_zone}
    settings = {**(settings or {}), **{name: value for name, value in chosen.items() if value is not None}}
    if server is not None:
        from odradek.sql.client.remote import Remote

        if bootstrap is not None or run_all_queries:
            raise Misuse("bootstrap and run_all_queries apply only without a server")
        properties = {name: given_text(name, value) for name, value in settings.items()}
        return Connection(Remote(server, properties, user=user, token=token, tls_ca=tls_ca))
    with import_hint("the SQL engine", "sql"):
        from odradek.sql.client.embedded import Embedded

    if (user, token, tls_ca) != (None, None, None):
        raise Misuse("user, token and tls_ca apply only to a server; put Kafka's security settings in `settings`")
    return Connection(Embedded({**settings, **({"bootstrap.servers": bootstrap} if bootstrap else {})}, runs_all=run_all_queries))


@final
class Connection:
    """A session, for use by one thread. SET and DEFINE last until it is closed."""

    def __init__(self, backend: Backend) -> None:
        self.backend = backend

    @property
    def position(self) -> str:
        """How far the last query has read in followed tables. A session that sets `ksql.session.position` to it reads no earlier commit."""
        return self.backend.position

    def execute(self, sql: str) -> Result:
        """Run statements in order, and return the result of the last one. Raises SqlError at the first that fails."""
        if not (pieces := split_statements(sql, is_standard=self.backend.is_standard)):
            raise SqlError("There is no statement to run.")
        *earlier, last = pieces
        for piece in earlier:
            with self.backend.execute(piece.text) as result:
                if result.columns and result.entity is None:
                    raise SqlError("Only the last statement can be a query, because its rows would be lost.")
        return self.backend.execute(last.text)

    def close(self) -> None:
        """Stop an engine that runs in this process, after its queries have committed."""
        self.backend.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
