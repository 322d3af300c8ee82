"""Keeps the text that a user has typed into a form. It can hold a secret, so it is in the console's memory and not in the browser."""

from __future__ import annotations

from typing import Final, NamedTuple, final

# Beyond either limit, the drafts that have been unchanged for longest are dropped.
DRAFTS_MAX: Final = 1_000
CHARACTERS_MAX: Final = 4 << 20


class Draft(NamedTuple):
    """`version` counts the edits. Only the browser interprets `text`."""

    version: int
    text: str


@final
class Drafts:
    """A draft belongs to a session, because all users of a cluster without authentication share an `Access`."""

    def __init__(self) -> None:
        self._drafts: dict[tuple[str, str], Draft] = {}
        self._characters = 0

    def get(self, session_id: str, draft_id: str) -> Draft | None:
        return self._drafts.get((session_id, draft_id))

    def save(self, session_id: str, draft_id: str, draft: Draft) -> None:
        """Requests can overtake each other, so an earlier version is ignored."""
        key = (session_id, draft_id)
        if key in self._drafts:
            if self._drafts[key].version >= draft.version:
                return
            self._drop(key)
        self._drafts[key] = draft
        self._characters += len(draft.text)
        while len(self._drafts) > DRAFTS_MAX or self._characters > CHARACTERS_MAX:
            self._drop(next(iter(self._drafts)))

    def _drop(self, key: tuple[str, str]) -> None:
        self._characters -= len(self._drafts.pop(key).text)
