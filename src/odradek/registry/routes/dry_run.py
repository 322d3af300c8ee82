"""`GET /v1/dry-run/subjects/SUBJECT/ACTION` reports whether the caller's permissions and the subject's mode allow a change.

It is a separate route and not a parameter, because a registry that does not know a parameter would make the change.
With `?verbose=true`, `denied` in the response is whether the problem is a missing permission.
"""

from __future__ import annotations

from typing import Final, final

from starlette.requests import Request
from starlette.routing import Route

from odradek.registry.core.refusal import Refusal
from odradek.registry.core.scopes import behind_alias, mode_in_force, refuse_read_only
from odradek.registry.core.subject_config import Mode
from odradek.registry.core.subjects import canonical, is_valid
from odradek.registry.registry import Registry
from odradek.registry.routes.rights import CONFIGURE, DELETE, READ, WRITE, forbidden_action, may_read
from odradek.registry.routes.route import route
from odradek.registry.sharing import team_import
from odradek.web.host import caller_of
from odradek.web.refusal import HttpRefusal

_OPERATIONS: Final = {"register": WRITE, "configure": CONFIGURE, "delete": DELETE}


@final
class DryRunRoutes:
    def __init__(self, registry: Registry) -> None:
        self._state = registry.state

    def routes(self) -> list[Route]:
        return [route("GET", "/v1/dry-run/subjects/{subject:segment}/{action}", self.check, READ)]

    async def check(self, request: Request) -> object:
        action = request.path_params["action"]
        if action not in _OPERATIONS:
            raise HttpRefusal(400, f"the action must be one of {', '.join(_OPERATIONS)}")
        named = canonical(request.path_params["subject"])
        # The routes for settings address the named subject itself.
        subject = named if action == "configure" else self._resolved(request, named, is_registration=action == "register")
        denial = self._denial(request, named, subject, action)
        details = {"denied": denial is not None} if request.query_params.get("verbose") == "true" else {}
        return {"problem": denial or self._problem(subject, action), **details}

    def _denial(self, request: Request, named: str, subject: str, action: str) -> str | None:
        if subject != named and not may_read(request, subject):
            # The response must not reveal the target of another team's alias.
            return f"you may not change {named}"
        if what := forbidden_action(request, subject, _OPERATIONS[action]):
            return f"you may not {what}"
        return None

    def _problem(self, subject: str, action: str) -> str | None:
        if not is_valid(subject):
            return f"{subject!r} is not a valid subject"
        try:
            refuse_read_only(self._state, subject)
        except Refusal as refusal:
            return refusal.message
        if action == "register" and mode_in_force(self._state, subject) is Mode.IMPORT:
            return f"Subject {subject} is in import mode, where every new schema needs an id"
        return None

    def _resolved(self, request: Request, named: str, *, is_registration: bool) -> str:
        own_import = team_import(caller_of(request), named)
        if own_import is not None and (is_registration or self._state.versions(own_import, deleted=True)):
            named = own_import
        return behind_alias(self._state, named)
