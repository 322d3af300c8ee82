"""The line of the services, from their readiness probes, and the requests of the lines that depend on a service.

    if server := await responding_server(readings, line, CONNECT):      # otherwise `line` says why there is none
        listed = await query(readings, line, CONNECT, server, "/connectors")

A service that nothing configures is looked for at its default address. If it is not there, or serves another cluster, its state topic
shows whether this cluster has one at all.
"""

from __future__ import annotations

import asyncio
import json
import re
from contextlib import suppress
from dataclasses import dataclass
from http import HTTPStatus
from http.client import HTTPException
from typing import Any, Final

from odradek.base.name_lists import abbreviated
from odradek.client import AclOperation
from odradek.config.redaction import redacted_text
from odradek.health.readings import Locator, Readings, concurrently
from odradek.health.servers import MIRROR, STREAMS, Server, Service, ServiceKind
from odradek.health.verdict import WAIT_LONGER, Level, Line, Problem
from odradek.net.http_client import HttpResponse
from odradek.web.clients.usage import STATE_TOPIC_BY_SERVICE

REASONS_MAX: Final = 3
TEXT_CHARACTERS_MAX: Final = 500
# How ksqlDB and earlier releases reject a statement that they lack.
_SYNTAX_ERROR: Final = re.compile(r"syntax|mismatched input|no viable alternative|expected", re.IGNORECASE)
_DENIALS: Final = (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)


@dataclass(frozen=True, slots=True)
class _Probe:
    """`error` says why there is no `response`."""

    server: Server
    response: HttpResponse | None
    error: str = ""


async def check_services(readings: Readings, line: Line) -> None:
    states: dict[int, str] = {}

    async def check(index: int, kind: ServiceKind, locate: Locator) -> None:
        states[index] = "not responding"
        with line.unless_answered(_silence(kind.title, "")):
            service = await readings.once(locate, locate)
        states[index] = await _check_service(readings, line, service)

    try:
        await concurrently(*(check(index, *locator) for index, locator in enumerate(readings.locators)))
    finally:
        names_by_state: dict[str, list[str]] = {}
        for index, state in sorted(states.items()):
            if state:
                names_by_state.setdefault(state, []).append(readings.locators[index][0].name)
        line.summary = "; ".join(f"{', '.join(dict.fromkeys(names))} {state}" for state, names in names_by_state.items())
    if not line.summary:
        line.set(Level.ABSENT, "none")


async def _check_service(readings: Readings, line: Line, service: Service) -> str:
    """Return its state in a few words, or "" if the platform does not have it."""
    kind = service.kind

    async def probe(server: Server) -> _Probe:
        with line.unless_answered(_silence(kind.title, server.url)):
            return await _probe(readings, service, server)

    probes = await asyncio.gather(*map(probe, service.servers))
    if service.is_guessed and all(probe.response is None for probe in probes):
        level = await _level_when_missing(readings, kind)
        if level is Level.ABSENT:
            return ""
        line.base_level = level
        if await _has_state_topic(readings, kind):
            where = f"It does not answer at {probes[0].server.url}" if probes else "Its address is not known"
            detail = f"{where}, but the cluster has its topic. Start it, or save its URL with `odradek context add`."
            line.problems.append(Problem(Level.UNKNOWN, f"{kind.title} was not found", detail, kind.start))
        return "not found"
    is_passive = await readings.is_read_only()
    state = "passive" if is_passive else "ready"
    for result in probes:
        url, response = result.server.url, result.response
        if response is None:
            line.problems.append(Problem(Level.FAILING, f"{kind.title} is not responding", f"{url}: {result.error}", kind.start))
            state = "down"
        elif response.status >= HTTPStatus.INTERNAL_SERVER_ERROR and not is_passive:
            detail = f"{url}: {await _reasons(readings, kind, result.server, response)}"
            line.problems.append(
                Problem(Level.FAILING, f"{kind.title} is not ready", detail, kind.inspect, url_option(kind, result.server))
            )
            state = "not ready"
        elif response.status != HTTPStatus.OK and state == "ready":
            # Other vendors' services have no such probe.
            state = "responding"
    return state


def _silence(title: str, url: str) -> Problem:
    detail = f"{url or 'It'} did not answer in time. If it does not answer after a longer wait either, restart its process."
    return Problem(Level.FAILING, f"{title} is not responding", detail, WAIT_LONGER)


async def _probe(readings: Readings, service: Service, server: Server) -> _Probe:
    """Without credentials, because a service verifies those with the brokers, which may be the part that is frozen."""
    anonymous = Server(server.url, server.tls)

    async def send() -> _Probe:
        try:
            # The deadline comes first, so that a frozen server is not mistaken for a missing one.
            response = await anonymous.request("/readyz", timeout_s=readings.timeout_s + 1)
        except (OSError, HTTPException, ValueError) as error:
            return _Probe(server, None, str(error) or type(error).__name__)
        if service.is_guessed and not response.body.startswith(b'{"ready":'):
            return _Probe(server, None, "another program has the port")
        if service.is_guessed and await _serves_other_cluster(readings, service):
            return _Probe(server, None, "the service of another cluster has the port")
        return _Probe(server, response)

    return await readings.once((service.kind.name, server), send)


async def _serves_other_cluster(readings: Readings, service: Service) -> bool:
    """The console names no cluster, so it counts as part of the cluster whose other services have the default ports."""
    if service.kind.identity is not None:
        return await _names_other_cluster(readings, service)
    others = [await readings.once(locate, locate) for kind, locate in readings.locators if kind.identity is not None]
    return any(await asyncio.gather(*(_names_other_cluster(readings, other) for other in others if other.is_guessed and other.servers)))


async def _names_other_cluster(readings: Readings, service: Service) -> bool:
    """False unless the service and the brokers both report their cluster promptly."""
    assert service.kind.identity is not None
    target, path = service.kind.identity

    async def served_id() -> object:
        try:
            found = json.loads((await service.servers[0].request(target, timeout_s=readings.timeout_s)).body)
            for key in path:
                found = found[key]
        except OSError, HTTPException, ValueError, LookupError, TypeError:
            return None
        return found

    served = await readings.optional(readings.once((service.kind.name, "cluster id"), served_id))
    metadata = await readings.optional(readings.metadata()) if served else None
    return metadata is not None and served != metadata[0].cluster_id


async def _level_when_missing(readings: Readings, kind: ServiceKind) -> Level:
    """ABSENT only if the brokers confirm, to a user who could see it, that the cluster lacks the service's topic."""
    if kind.name not in STATE_TOPIC_BY_SERVICE:
        return Level.ABSENT
    if await _has_state_topic(readings, kind) is not False:
        return Level.UNKNOWN
    return Level.ABSENT if await readings.may(AclOperation.DESCRIBE) else Level.DENIED


async def _has_state_topic(readings: Readings, kind: ServiceKind) -> bool | None:
    """None if the brokers do not answer."""
    topics = await readings.prompt_topics()
    if topics is None:
        return None
    return any(map(re.compile(STATE_TOPIC_BY_SERVICE[kind.name]).fullmatch, topics))


async def _reasons(readings: Readings, kind: ServiceKind, server: Server, response: HttpResponse) -> str:
    """Streams instances and mirrors do not apply ACLs, and their reasons name the topics of every team."""
    if kind in (STREAMS, MIRROR) and not await readings.may(AclOperation.DESCRIBE):
        return "seeing the reason needs Describe on the cluster"
    if server != Server(server.url, server.tls):
        # The other services return the reasons only to a user who may read them.
        with suppress(OSError, HTTPException):
            response = await readings.optional(server.request("/readyz", timeout_s=readings.timeout_s)) or response
    text = response.body.decode(errors="replace")
    try:
        reasons = [str(reason) for reason in json.loads(text).get("problems", ())]
    except ValueError, AttributeError, TypeError:
        # A mirror returns lines of text.
        reasons = text.splitlines()
    return abbreviated(list(map(shown_text, reasons)), REASONS_MAX) or "its log has the reason"


def shown_text(text: str) -> str:
    """A service's text without secrets, and of limited length."""
    return redacted_text(text)[:TEXT_CHARACTERS_MAX]


def url_option(kind: ServiceKind, server: Server) -> tuple[str, ...]:
    return () if kind.url_option is None else (kind.url_option, server.url)


async def responding_server(readings: Readings, line: Line, kind: ServiceKind) -> Server | None:
    """The first server of the service that answers its probe. Without one, `line` gets the reason, and the services' line the problem."""
    locate = next((locate for located, locate in readings.locators if located is kind), None)
    if locate is None:
        line.set(Level.ABSENT, "none")
        return None
    line.summary = f"no answer from {kind.name}"
    service = await readings.once(locate, locate)
    probes = [asyncio.create_task(_probe(readings, service, server)) for server in service.servers]
    try:
        for next_probe in asyncio.as_completed(probes):
            probe = await next_probe
            if probe.response is None:
                continue
            if await readings.is_read_only():
                line.set(Level.ABSENT, "passive until this cluster is promoted")
                return None
            line.summary = "not listed in time"
            return probe.server
    finally:
        for task in probes:
            task.cancel()
    level = await _level_when_missing(readings, kind) if service.is_guessed else Level.UNKNOWN
    line.set(level, "none" if level is Level.ABSENT else line.summary)
    return None


async def query(
    readings: Readings, line: Line, kind: ServiceKind, server: Server, target: str, body: object = None, *, is_optional: bool = False
) -> Any:
    """The JSON response. Without one, this returns None and `line` gets the reason. ksqlDB rejects a statement that `is_optional`."""
    title, option = f"{kind.title} did not list the {line.name}", url_option(kind, server)
    try:
        response = await server.request(target, body, timeout_s=readings.timeout_s + 1)
    except (OSError, HTTPException) as error:
        line.problems.append(Problem(Level.UNKNOWN, title, f"{server.url}: {error}", kind.inspect, option))
        return None
    if response.status == HTTPStatus.OK:
        return json.loads(response.body)
    try:
        message = str(json.loads(response.body)["message"])
    except ValueError, KeyError, TypeError:
        message = response.body.decode(errors="replace")
    if is_optional and response.status == HTTPStatus.BAD_REQUEST and _SYNTAX_ERROR.search(message):
        line.set(Level.ABSENT, "not supported by this server")
        return None
    detail = f"{shown_text(message)} [HTTP {response.status}]"
    if response.status in _DENIALS:
        line.summary = "access denied"
        line.problems.append(Problem(Level.DENIED, title, detail, ("context", "list")))
    else:
        line.summary = "the request failed"
        line.problems.append(Problem(Level.UNKNOWN, title, detail, kind.inspect, option))
    return None
