"""Helpers shared by the routes: mapping registry errors to responses, and parsing common parameters."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypeVar

from starlette.requests import Request
from starlette.routing import Route

from odradek.base.json_value import JsonObject
from odradek.net.loopback import is_private
from odradek.registry.core.refusal import Code, Refusal, subject_not_found, version_not_found
from odradek.registry.core.schema_version import LATEST, SchemaVersion
from odradek.registry.core.scopes import behind_alias, found_anywhere
from odradek.registry.core.state import State
from odradek.registry.core.subjects import canonical
from odradek.registry.forwarding import forwarded
from odradek.registry.leadership import LedElsewhere
from odradek.registry.routes.rights import READ, may_read, permitted
from odradek.registry.schema_usage import SearchUnfinished
from odradek.registry.sharing import team_import
from odradek.security.acl import AclOperation
from odradek.web.access.caller import Need
from odradek.web.application import Handler, Reply, json_route
from odradek.web.host import caller_of
from odradek.web.json_body import object_in
from odradek.web.query import NUMBER_MAX, number
from odradek.web.refusal import HttpRefusal

Item = TypeVar("Item")


def route(method: str, path: str, handler: Handler, operation: AclOperation) -> Route:
    """A route that performs `operation` on its subjects. The handler may raise `Refusal`."""

    async def refusing(request: Request) -> object:
        request.state.operation = operation
        try:
            return await handler(request)
        except LedElsewhere as elsewhere:
            return await _led_elsewhere(request, elsewhere)
        except Refusal as refusal:
            raise _as_http(refusal) from refusal
        except SearchUnfinished as error:
            message = f"It is not known yet whether a topic that you may read uses this schema: {error}"
            raise HttpRefusal(503, message, headers={"Retry-After": "1"}) from error

    refusing.__name__ = getattr(handler, "__name__", "route")
    return json_route(method, path, refusing, Need.READ if operation is READ else Need.WRITE)


async def _led_elsewhere(request: Request, elsewhere: LedElsewhere) -> Reply:
    try:
        if caller_of(request).has_acls and not is_private(elsewhere.url):
            raise Refusal(Code.FORWARDING_FAILED, f"The leader at {elsewhere.url} has no TLS, so it gets no Kafka credentials")
        await elsewhere.check(request.headers.get("authorization"))
        reply = await forwarded(request, elsewhere)
        # Catch up, so that the client's next request to this registry sees the change.
        await elsewhere.catch_up()
    except Refusal as refusal:
        raise _as_http(refusal) from refusal
    return reply


def _as_http(refusal: Refusal) -> HttpRefusal:
    return HttpRefusal(int(str(int(refusal.code))[:3]), refusal.message, error_code=refusal.code)


def subject_in(request: Request, state: State) -> str:
    """Return the subject in the path, with aliases resolved.

    Raises:
        HttpRefusal: the request is not authorized for the subject.
    """
    named = canonical(request.path_params["subject"])
    own_import = team_import(caller_of(request), named)
    if own_import is not None and (request.method == "POST" or state.versions(own_import, deleted=True)):
        named = own_import
    subject = behind_alias(state, named)
    if subject != named and not may_read(request, subject):
        # The error must not reveal the target of another team's alias.
        permitted(request, named, READ)
    permitted(request, subject)
    return subject


def read_subject_in(request: Request, state: State) -> str:
    """Like `subject_in`, for reads, which may find the subject in any context.

    Raises:
        HttpRefusal: the user may not read the subject.
    """
    subject = found_anywhere(state, subject_in(request, state))
    permitted(request, subject)
    return subject


def version_number(request: Request) -> int:
    """Return the version in the path, or LATEST for `latest` and -1.

    Raises:
        Refusal: the value is neither a version number nor `latest`.
    """
    text = request.path_params["version"]
    if text.lower() in ("latest", "-1"):
        return LATEST
    if not text.isascii() or not text.isdigit() or not 1 <= int(text[:12]) <= NUMBER_MAX:
        raise Refusal(
            Code.INVALID_VERSION,
            f"The specified version '{text}' is not a valid version id. Allowed values are between [1, 2^31-1] and the string \"latest\"",
        )
    return int(text)


def existing_version(state: State, subject: str, wanted: int, *, deleted: bool) -> SchemaVersion:
    """Raises Refusal if the subject or the version does not exist."""
    latest = state.latest(subject, deleted=deleted)
    if latest is None:
        raise subject_not_found(subject)
    if wanted == LATEST:
        return latest
    found = state.version(subject, wanted)
    if found is None or (found.is_deleted and not deleted):
        raise version_not_found(wanted)
    return found


def part(request: Request, items: Sequence[Item], *, most: int | None = None) -> list[Item]:
    """Paginate a list by `offset` and `limit`. A limit of 0 or less, or above `most`, selects the default."""
    offset, limit = max(number(request, "offset", 0), 0), number(request, "limit", -1)
    if limit <= 0 or (most is not None and limit > most):
        limit = len(items) if most is None else most
    return list(items[offset : offset + limit])


def body_of(request: Request) -> JsonObject:
    return object_in(request.state.body)


def plain(text: str) -> Reply:
    """Respond with the raw schema text instead of a JSON string."""
    return Reply(text.encode())
