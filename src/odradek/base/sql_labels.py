"""Shows the names of SQL's catalog as the standard dialect does."""

from __future__ import annotations


def unfolded(name: str) -> str:
    """Unquoted names are stored in upper case, and PostgreSQL shows them in lower case."""
    return name.lower() if name == name.upper() else name


def sql_label(name: str) -> str:
    """The name for display. The table of a database source has a dot after its schema."""
    return ".".join(map(unfolded, name.split(".", 1)))


def definition_label(kind: str, name: str) -> str:
    """The id of a query and the name of a connector are case-sensitive, unlike the names of SQL."""
    return name if kind in ("query", "connector") else sql_label(name)
