"""What the routes share: refusals of the registry as responses, and the parameters that many of them have."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypeVar

from starlette.requests import Request
from starlette.routing import Route

from odradek.base.json_value import JsonObject
from odradek.registry.core.refusal import Code, Refusal, subject_not_found, version_not_found
from odradek.registry.core.schema_version import LATEST, SchemaVersion
from odradek.registry.core.scopes import behind_alias, found_anywhere
from odradek.registry.core.state import State
from odradek.registry.core.subjects import canonical
from odradek.registry.forwarding import forwarded
from odradek.registry.leadership import LedElsewhere
from odradek.registry.routes.rights import permitted
from odradek.web.application import Handler, Reply, json_route
from odradek.web.json_body import object_in
from odradek.web.query import NUMBER_MAX, number
from odradek.web.refusal import HttpRefusal

Item = TypeVar("Item")


def route(method: str, path: str, handler: Handler) -> Route:
    """A route whose handler may raise `Refusal`."""

    async def refusing(request: Request) -> object:
        try:
            return await handler(request)
        except LedElsewhere as elsewhere:
            return await _led_elsewhere(request, elsewhere)
        except Refusal as refusal:
            raise _as_http(refusal) from refusal

    refusing.__name__ = getattr(handler, "__name__", "route")
    return json_route(method, path, refusing)


def is_reading(method: str, path: str) -> bool:
    """Whether a request changes nothing: a lookup and a comparison are posted, but only read."""
    segments = path.split("/")[1:]
    return method in ("GET", "HEAD") or (
        method == "POST" and (segments[0] in ("compatibility", "associations:batchGet") or len(segments) == 2)
    )


async def _led_elsewhere(request: Request, elsewhere: LedElsewhere) -> Reply:
    try:
        await elsewhere.check(request.headers.get("authorization"))
        reply = await forwarded(request, elsewhere.url, elsewhere.topic, elsewhere.tls)
        # Who asks here again wants to see what was changed there.
        await elsewhere.catch_up()
    except Refusal as refusal:
        raise _as_http(refusal) from refusal
    return reply


def _as_http(refusal: Refusal) -> HttpRefusal:
    return HttpRefusal(int(str(int(refusal.code))[:3]), refusal.message, error_code=refusal.code)


def subject_in(request: Request, state: State) -> str:
    """The subject in the path, or the one that stands behind it as its alias.

    Raises:
        HttpRefusal: the user may not do this with it.
    """
    subject = behind_alias(state, canonical(request.path_params["subject"]))
    permitted(request, subject)
    return subject


def read_subject_in(request: Request, state: State) -> str:
    """The same for those who read: the subject may be in any context.

    Raises:
        HttpRefusal: the user may not read it.
    """
    subject = found_anywhere(state, subject_in(request, state))
    permitted(request, subject)
    return subject


def version_number(request: Request) -> int:
    """The version in the path; LATEST for `latest` and -1.

    Raises:
        Refusal: it is neither a version nor `latest`.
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
    """Raises Refusal if there is no such subject or version."""
    versions = state.versions(subject, deleted=deleted)
    if not versions:
        raise subject_not_found(subject)
    if wanted == LATEST:
        return versions[-1]
    found = state.version(subject, wanted)
    if found is None or (found.is_deleted and not deleted):
        raise version_not_found(wanted)
    return found


def part(request: Request, items: Sequence[Item], *, most: int | None = None) -> list[Item]:
    """The part of a list that `offset` and `limit` ask for; a limit of 0 or less, or above `most`, means the default."""
    offset, limit = max(number(request, "offset", 0), 0), number(request, "limit", -1)
    if limit <= 0 or (most is not None and limit > most):
        limit = len(items) if most is None else most
    return list(items[offset : offset + limit])


def body_of(request: Request) -> JsonObject:
    return object_in(request.state.body)


def plain(text: str) -> Reply:
    """A schema alone: its text, and no JSON string of it."""
    return Reply(text.encode())
