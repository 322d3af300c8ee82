"""Serves the two most frequent requests without routing: `GET /schemas/ids/ID` and `GET /subjects/SUBJECT/versions/VERSION`.

It handles only the forms that clients send, and only successful lookups. Everything else falls back to the routes, which return the same
responses.
"""

from __future__ import annotations

import re
from typing import Final, final
from urllib.parse import unquote

from odradek.base.json_value import compact_json
from odradek.registry.core.schema_version import SchemaVersion
from odradek.registry.core.scopes import behind_alias, carriers_of, found_anywhere, of_subject
from odradek.registry.core.state import State
from odradek.registry.core.subjects import canonical
from odradek.registry.routes.rights import READ
from odradek.registry.routes.schemas import json_of_id
from odradek.web.access.caller import Caller

_BY_ID: Final = re.compile(r"/schemas/ids/([1-9][0-9]{0,8})(?:\?(?:fetchMaxId=false&)?(?:subject=([^&+]*))?)?", re.ASCII)
_OF_SUBJECT: Final = re.compile(r"/subjects/([^/?]+)/versions/(latest|[1-9][0-9]{0,8})", re.ASCII)


@final
class AnswersAtOnce:
    """Calling it with a request target returns the body of a 200 response, or None to fall back to the routes."""

    def __init__(self, state: State) -> None:
        self._state = state

    def __call__(self, target: str, caller: Caller) -> bytes | None:
        found = _BY_ID.fullmatch(target)
        if found is not None:
            version = self._with_id(int(found[1]), found[2])
            return None if version is None or not caller.allows_subject(READ, version.subject) else compact_json(json_of_id(version))
        found = _OF_SUBJECT.fullmatch(target)
        version = None if found is None else self._of_subject(unquote(found[1], errors="replace"), found[2], caller)
        return None if version is None or not caller.allows_subject(READ, version.subject) else compact_json(version.json())

    def _with_id(self, schema_id: int, subject: str | None) -> SchemaVersion | None:
        wanted = behind_alias(self._state, canonical(unquote(subject, errors="replace"))) if subject else ""
        return of_subject(carriers_of(self._state, schema_id, wanted), wanted)

    def _of_subject(self, name: str, number: str, caller: Caller) -> SchemaVersion | None:
        named = behind_alias(self._state, canonical(name))
        subject = found_anywhere(self._state, named)
        if subject != named and not caller.allows_subject(READ, named):
            return None
        if number == "latest":
            return self._state.latest(subject)
        version = self._state.version(subject, int(number))
        return None if version is None or version.is_deleted else version
