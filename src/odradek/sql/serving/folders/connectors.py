"""What a folder needs to know about the connector of an existing source or sink."""

from __future__ import annotations

from collections.abc import Iterator

from odradek.base.sql_labels import sql_label
from odradek.sql.errors import SqlError
from odradek.sql.runtime.server.managed_connector import ManagedConnector
from odradek.sql.serving.folders.definitions import Definition
from odradek.sql.serving.folders.trial import Trial


def connector_owner(existing: Definition, trial: Trial) -> str | None:
    """It differs from the definition's after `odradek connect transfer`, or after an interrupted ALTER. Raises SqlError."""
    return trial.wait(_connector(existing, trial).owner())


def connector_notes(existing: Definition, trial: Trial) -> Iterator[str]:
    """What an export of the definition cannot state about its connector."""
    connector, subject, owner = _connector(existing, trial), f"the {existing.kind} {sql_label(existing.name)}", existing.owner
    try:
        state, _ = trial.wait(connector.state())
        actual_owner = None if owner is None else trial.wait(connector.owner())
    except SqlError as error:
        yield f"it is not known whether {subject} is paused; elsewhere it will run: {error.message}"
        return
    if state in ("PAUSED", "STOPPED"):
        yield f"the connector of {subject} is {state.lower()}, which a folder cannot state; elsewhere it will run"
    if actual_owner not in (None, owner):
        yield f"the connector of {subject} belongs to {actual_owner}; elsewhere it will belong to {owner}"


def _connector(existing: Definition, trial: Trial) -> ManagedConnector:
    catalog = trial.state.catalog
    name = (catalog.sinks if existing.kind == "sink" else catalog.databases)[existing.name].connector
    return ManagedConnector(name, existing.kind, trial.services.settings, trial.permissions)
