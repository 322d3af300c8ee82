"""What a reader must know about a result. A *fault* makes it wrong or incomplete, and fails a strict read. A risk is only a warning."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from odradek.sql.errors import SqlError

ALLOW_INCOMPLETE_SETTING: Final = "ksql.query.allow.incomplete"
ALLOW_MIXED_COMMITS_SETTING: Final = "ksql.query.allow.mixed.commits"
ALLOW_SHRINK_SETTING: Final = "ksql.table.allow.shrink"
# PostgreSQL's SQLSTATE for a materialized view that is not populated: object_not_in_prerequisite_state.
INCOMPLETE: Final = "55000"
_FAULTS_SHOWN_MAX: Final = 5


class Finding(NamedTuple):
    """A fault has a SQLSTATE, and a risk has none."""

    text: str
    sqlstate: str | None = None


def mixed_commits(text: str, *, is_allowed: bool) -> Finding:
    """The result can have one change of a database transaction without another."""
    if is_allowed:
        return Finding(text)
    return Finding(f"{text} To accept only this, run: SET '{ALLOW_MIXED_COMMITS_SETTING}' = 'true';", INCOMPLETE)


class IncompleteResult(SqlError):
    """The result is known to be wrong, incomplete or too stale."""

    def __init__(self, causes: str, sqlstate: str = INCOMPLETE) -> None:
        hint = f"To read it anyway, with a warning, run: SET '{ALLOW_INCOMPLETE_SETTING}' = 'true';"
        super().__init__(f"The result would be wrong or incomplete. {causes}", hint=hint)
        self.sqlstate = sqlstate


def reject_faults(findings: Iterable[Finding]) -> None:
    """Raise IncompleteResult if there are faults. It has the most specific of their SQLSTATEs."""
    faults = {finding.text: finding.sqlstate for finding in findings if finding.sqlstate is not None}
    if faults:
        sqlstate = next((code for code in faults.values() if code != INCOMPLETE), INCOMPLETE)
        raise IncompleteResult(" ".join(list(faults)[:_FAULTS_SHOWN_MAX]), sqlstate)
