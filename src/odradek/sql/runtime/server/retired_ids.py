"""A new query avoids the application ids of terminated ones, so all servers must agree on each such id that can come up again.

A summary cannot keep all of them, because each replacement of a view retires one. It may forget a generated id, which ends with the offset
of its command. After the command at offset 900, and a view called TOTALS:

    query_VIEW_TOTALS_12    may be forgotten
    query_VIEW_TOTALS_950   is kept: the topic is a mirror's copy, whose offsets are lower than the source's
    query_VIEW_EVENTS_1     is kept: no view had that name, so it is a QUERY_ID
    query_COPY_ORDERS       is kept: it is a QUERY_ID
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final, final

from odradek.sql.errors import SqlError
from odradek.sql.runtime.server.state import APPLICATION_ID_LENGTH_MAX, Outcome, State

# With this many, every name counts as that of a view.
VIEW_NAMES_MAX: Final = 10_000
_GENERATED_ID: Final = re.compile(r"(?:VIEW_(?P<view>.*)|(?:CSAS|CTAS|CST)_.*|INSERTQUERY)_(?P<number>\d+)")


@final
class RetiredIds:
    def __init__(self, topic_prefix: str) -> None:
        # The names in the query ids of all views that have ever existed.
        self.view_names: set[str] = set()
        self._prefix = re.sub(r"[^a-zA-Z0-9._-]", "_", f"{topic_prefix}query_")

    def add(self, outcome: Outcome) -> None:
        if (view := _view_name(outcome)) is not None and not _is_insert(outcome):
            self.add_view_names([view])

    def add_view_names(self, names: Iterable[str]) -> None:
        if len(self.view_names) < VIEW_NAMES_MAX:
            self.view_names.update(names)

    def check_new_query(self, outcome: Outcome) -> None:
        """Raises SqlError for a QUERY_ID that a view may have had."""
        if (view := _view_name(outcome)) is not None and _is_insert(outcome) and self._was_view(view):
            message = f"The query ID '{outcome.query_id}' is reserved for the materialized view {view}."
            raise SqlError(message, hint="Choose a QUERY_ID that does not have the form VIEW_name_number.")

    def contested(self, state: State, last_offset: int) -> set[str]:
        """The retired ids that a running query has avoided, or that a command after `last_offset` could get again."""
        found = {application_id for application_id in state.retired if self._may_recur(application_id, last_offset)}
        for deployment in state.deployments.values():
            application_id = deployment.application_id
            found |= {application_id[: separator.start()] for separator in re.finditer("_", application_id)}
        return {application_id for application_id in found if application_id in state.retired}

    def _may_recur(self, application_id: str, last_offset: int) -> bool:
        generated = _GENERATED_ID.fullmatch(application_id.removeprefix(self._prefix))
        # An id of the maximum length may have lost its number.
        if generated is None or len(application_id) == APPLICATION_ID_LENGTH_MAX:
            return True
        is_chosen = generated["view"] is not None and not self._was_view(generated["view"])
        return is_chosen or int(generated["number"]) > last_offset

    def _was_view(self, name: str) -> bool:
        return name in self.view_names or len(self.view_names) >= VIEW_NAMES_MAX


def _view_name(outcome: Outcome) -> str | None:
    generated = _GENERATED_ID.fullmatch(outcome.query_id or "")
    return None if generated is None else generated["view"]


def _is_insert(outcome: Outcome) -> bool:
    return outcome.state.deployments[outcome.query_id or ""].query.kind == "INSERT"
