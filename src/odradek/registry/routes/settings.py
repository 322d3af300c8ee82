"""The `/config` and `/mode` routes for a subject, a context, or the whole registry."""

from __future__ import annotations

from typing import final

from starlette.requests import Request
from starlette.routing import Route

from odradek.base.json_value import JsonObject
from odradek.registry.core.json_fields import text
from odradek.registry.core.refusal import Code, Refusal
from odradek.registry.core.scopes import mode_in_force, scope_named
from odradek.registry.core.settings_changes import decide_change_config, decide_change_mode, decide_delete_config, decide_delete_mode
from odradek.registry.core.subject_config import Mode, mode_named
from odradek.registry.core.subjects import canonical, scopes_above
from odradek.registry.core.topic_records import ClearSubjectKey, ModeKey, TopicRecord
from odradek.registry.registry import Registry
from odradek.registry.routes.rights import CONFIGURE, DELETE, READ, permitted, require_import_grant
from odradek.registry.routes.route import body_of, route
from odradek.web.query import flag


@final
class SettingsRoutes:
    """These routes do not resolve aliases. They address the named subject's own settings."""

    def __init__(self, registry: Registry) -> None:
        self._registry = registry
        self._state = registry.state

    def routes(self) -> list[Route]:
        found = []
        for path in ("/{kind}", "/{kind}/{subject:segment}"):
            found += [
                route("GET", path.replace("{kind}", "config"), self.config, READ),
                route("PUT", path.replace("{kind}", "config"), self.change_config, CONFIGURE),
                route("DELETE", path.replace("{kind}", "config"), self.delete_config, CONFIGURE),
                route("GET", path.replace("{kind}", "mode"), self.mode, READ),
                route("PUT", path.replace("{kind}", "mode"), self.change_mode, CONFIGURE),
                route("DELETE", path.replace("{kind}", "mode"), self.delete_mode, CONFIGURE),
            ]
        return found

    async def config(self, request: Request) -> object:
        scope = _scope(request)
        own = self._state.configs.get(scope)
        if scope is None or flag(request, "defaultToGlobal"):
            config = self._registry.config_of(scope).json()
            if flag(request, "showDefault"):
                config["isDefault"] = not any(one in self._state.configs for one in (scope, *scopes_above(scope)))
            return config
        if own is None:
            raise Refusal(Code.NO_SUBJECT_CONFIG, f"Subject '{scope}' does not have subject-level compatibility configured")
        return own.json()

    async def change_config(self, request: Request) -> object:
        scope, body = _readable_scope(request), body_of(request)
        level = self._registry.rules.level
        await self._registry.change(lambda: (None, decide_change_config(self._state, scope, body, level)))
        return {
            "compatibility" if name == "compatibilityLevel" else name: value for name, value in self._state.configs[scope].json().items()
        }

    async def delete_config(self, request: Request) -> object:
        scope = _readable_scope(request)
        config = await self._registry.change(lambda: decide_delete_config(self._state, scope))
        found = config.json() or self._registry.config_of(scope).json()
        # A Karapace follower that forwards this request expects the level under the name `compatibility`.
        is_from_karapace = request.headers.get("user-agent", "").startswith("Karapace/")
        if is_from_karapace:
            return found | {"compatibility": found.get("compatibilityLevel", self._registry.config_of(scope).compatibility_level)}
        return found

    async def mode(self, request: Request) -> object:
        scope = _scope(request)
        if scope is None or flag(request, "defaultToGlobal"):
            return {"mode": mode_in_force(self._state, scope)}
        if scope not in self._state.modes:
            raise Refusal(Code.NO_SUBJECT_MODE, f"Subject '{scope}' does not have subject-level mode configured")
        return {"mode": self._state.modes[scope]}

    async def change_mode(self, request: Request) -> object:
        scope, body = _scope(request), body_of(request)
        name, is_forced = _mode_name(body), flag(request, "force")
        is_mutable = self._registry.rules.is_mode_mutable
        if name is not None and mode_named(name) in (Mode.IMPORT, Mode.FORWARD):
            require_import_grant(request, scope)

        def decide() -> tuple[None, list[TopicRecord]]:
            records = decide_change_mode(self._state, scope, name, is_forced=is_forced, is_mutable=is_mutable)
            return None, _authorized(request, scope, records)

        await self._registry.change(decide)
        return {} if name is None else {"mode": self._state.modes[scope]}

    async def delete_mode(self, request: Request) -> object:
        scope, is_recursive = _scope(request), flag(request, "recursive")
        is_mutable = self._registry.rules.is_mode_mutable

        def decide() -> tuple[Mode, list[TopicRecord]]:
            mode, records = decide_delete_mode(self._state, scope, is_recursive=is_recursive, is_mutable=is_mutable)
            return mode, _authorized(request, scope, records)

        return {"mode": await self._registry.change(decide)}


def _authorized(request: Request, scope: str | None, records: list[TopicRecord]) -> list[TopicRecord]:
    """A change of mode can clear soft-deleted subjects, or reset the modes of other subjects."""
    for one in records:
        if isinstance(one.key, ClearSubjectKey):
            permitted(request, one.key.subject, DELETE)
        elif isinstance(one.key, ModeKey) and one.key.subject != scope:
            permitted(request, one.key.subject)
    return records


def _scope(request: Request) -> str | None:
    subject = request.path_params.get("subject")
    return permitted(request, scope_named(None if subject is None else canonical(subject)))


def _readable_scope(request: Request) -> str | None:
    """For a change whose response has the configuration, with its metadata and rules."""
    return permitted(request, _scope(request), READ)


def _mode_name(body: JsonObject) -> str | None:
    """Raises Refusal if the request has no `mode` field."""
    if "mode" not in body:
        raise Refusal(Code.INVALID_MODE, "Invalid mode. The request has none")
    return text(body, "mode")
