"""The table of addresses that `odradek up --all` and `odradek demo` print."""

from __future__ import annotations

from collections.abc import Mapping

from odradek.supervisor.server_kinds import CONNECT, CONSOLE, REGISTRY, REST, SQL, ServerKind


def address_table(bootstrap: str, urls: Mapping[ServerKind, str], postgres_url: str | None) -> str:
    """Return one aligned row for each address, without a final newline."""
    rows = {
        "Console": urls.get(CONSOLE),
        "Kafka": bootstrap,
        "SQL for psql": postgres_url,
        "SQL over HTTP": urls.get(SQL),
        "Schema registry": urls.get(REGISTRY),
        "Kafka Connect": urls.get(CONNECT),
        "REST proxy": urls.get(REST),
    }
    width = max(map(len, rows))
    return "\n".join(f"  {label:<{width}}   {address}" for label, address in rows.items() if address)


def psql_url(host: str, port: int) -> str:
    """The URL of the SQL server's PostgreSQL port."""
    if ":" in host:
        host = f"[{host.strip('[]')}]"
    return f"postgresql://{host}:{port}/standard"
