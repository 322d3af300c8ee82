"""Assembles a registry from its topic, its state and its HTTP application."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import chain
from socket import gethostname
from typing import Final, final

from starlette.requests import Request
from starlette.routing import Route

from odradek.registry.context_prefix import without_context_prefix
from odradek.registry.core.election import Identity
from odradek.registry.core.state import State
from odradek.registry.forwarding import check_topic
from odradek.registry.leader_topic import LeaderTopic
from odradek.registry.leadership import GROUP_DEFAULT, ElectionSettings, Leadership
from odradek.registry.metrics import PREFIX, families
from odradek.registry.registry import Registry, Rules
from odradek.registry.routes.associations import AssociationRoutes
from odradek.registry.routes.compatibility import CompatibilityRoutes
from odradek.registry.routes.dry_run import DryRunRoutes
from odradek.registry.routes.fast_path import AnswersAtOnce
from odradek.registry.routes.schemas import SchemaRoutes
from odradek.registry.routes.server import ServerRoutes
from odradek.registry.routes.settings import SettingsRoutes
from odradek.registry.routes.subjects import SubjectRoutes
from odradek.registry.schema_reader import Parse, SchemaReader
from odradek.registry.schema_usage import SchemaUsage
from odradek.registry.schemas_topic import SchemasTopic, TopicSettings
from odradek.registry.sharing import Sharing
from odradek.services.cluster_role import PASSIVE, ClusterRole
from odradek.services.core.usage import USAGE_PATH
from odradek.web.access.access import Access
from odradek.web.access.caller import Need
from odradek.web.access.settings import AccessSettings, open_access
from odradek.web.application import JsonApplication, json_route
from odradek.web.host import HostSettings, caller_of, hosting
from odradek.web.metrics import PATH as METRICS_PATH
from odradek.web.metrics import HttpMetrics
from odradek.web.negotiation import JSON_TYPE, MediaTypes
from odradek.web.passive import RETRY_AFTER, without_audit_topic
from odradek.web.refusal import HttpRefusal
from odradek.web.serving import Served
from odradek.web.timed_work import TimedWork
from odradek.web.usage import member_use, state_use, usage_response

MEDIA_TYPES: Final = ("application/vnd.schemaregistry.v1+json", "application/vnd.schemaregistry+json", JSON_TYPE)
CHECK_TIMEOUT_S: Final = 10.0


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class RegistrySettings:
    """All operator settings."""

    topic: TopicSettings
    host: HostSettings
    rules: Rules = field(default_factory=Rules)
    check_timeout_s: float = CHECK_TIMEOUT_S
    election: ElectionSettings = field(default_factory=ElectionSettings)
    access: AccessSettings = field(default_factory=AccessSettings)


@asynccontextmanager
async def serving_registry(settings: RegistrySettings, parse: Parse, passive_role: ClusterRole | None = None) -> AsyncIterator[Served]:
    """Serve a registry for the duration of the `async with` block. With `passive_role`, it only reads.

    Raises:
        StartRefused: the address or the topic is unusable.
    """
    state = State()
    work = TimedWork(settings.check_timeout_s)
    client = {**settings.topic.client, "bootstrap.servers": settings.topic.bootstrap}
    is_passive = passive_role is not None
    passive_notice = None if passive_role is None else partial(passive_role.notice, "schema registry")
    access_settings = without_audit_topic(settings.access) if is_passive else settings.access
    try:
        async with (
            open_access("registry", access_settings, client) as callers,
            SchemasTopic(settings.topic, state, is_passive=is_passive) as topic,
        ):
            leader_topic = LeaderTopic(settings.topic.topic, topic.write, settings.election.leader_tls)
            leadership = Leadership(
                settings.election, leader_topic, read_to_end=topic.read_to_end, catch_up=topic.catch_up, passive_notice=passive_notice
            )
            registry = Registry(state, topic, SchemaReader(parse, work), settings.rules, leadership)
            passive = [(PASSIVE, [(("registry",), 1)])]
            metrics = HttpMetrics(PREFIX, lambda: chain(families(state, leadership), passive if is_passive else topic.health.families()))
            problems = topic.health.problems if passive_notice is None else lambda: [passive_notice()]
            sharing = Sharing(state, SchemaUsage(topic.admin))
            answering = application(registry, sharing, settings, topic.cluster_id, metrics, problems, callers, passive_role)
            async with hosting(answering, settings.host, callers, fast_path=answering.at_once) as served:
                identity = _identity(served, settings.election, settings.topic.topic)
                async with topic.group_access(settings.election.group, identity.url) as access:
                    jobs = {"reload schemas": topic.run(registry.settled)}
                    if not is_passive:
                        jobs["election"] = leadership.run(access, identity, registry.settled)
                    async with _in_background(jobs):
                        yield served
    finally:
        work.close()


@asynccontextmanager
async def _in_background(jobs: Mapping[str, Coroutine[object, object, None]]) -> AsyncIterator[None]:
    """Run each job as a task of that name until the block ends."""
    tasks = [asyncio.create_task(job, name=name) for name, job in jobs.items()]
    try:
        yield
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


def _identity(served: Served, election: ElectionSettings, topic: str) -> Identity:
    """The identity advertised to other registries. A server that listens on all interfaces advertises its host name."""
    host = election.host or (gethostname() if served.host in ("", "*", "0.0.0.0", "::") else served.host)
    return Identity(host=host, port=served.port, scheme=served.scheme, is_eligible=election.is_eligible, topic=topic)


def all_routes(registry: Registry, cluster_id: str, group_id: str = GROUP_DEFAULT) -> list[Route]:
    return [
        *SchemaRoutes(registry).routes(),
        *SubjectRoutes(registry).routes(),
        *CompatibilityRoutes(registry).routes(),
        *SettingsRoutes(registry).routes(),
        *DryRunRoutes(registry).routes(),
        *AssociationRoutes(registry).routes(),
        *ServerRoutes(registry, cluster_id, group_id).routes(),
    ]


def _usage_route(settings: RegistrySettings, cluster_id: str, access: Access) -> Route:
    user = "the schema registry"
    uses = [state_use(access, user, settings.topic.topic, partitions=1), member_use(access, user, settings.election.group)]

    async def usage(request: Request) -> object:
        return usage_response(access, user, cluster_id, uses, caller_of(request))

    return json_route("GET", USAGE_PATH, usage, Need.READ)


def application(
    registry: Registry,
    sharing: Sharing,
    settings: RegistrySettings,
    cluster_id: str,
    metrics: HttpMetrics,
    problems: Callable[[], Sequence[str]],
    access: Access,
    passive_role: ClusterRole | None = None,
) -> JsonApplication:
    """Build the HTTP application of a registry."""

    def prepare(request: Request) -> None:
        if passive_role is not None and not passive_role.is_readable and request.scope["path"] != METRICS_PATH:
            raise HttpRefusal(
                503, "This schema registry is passive, and its standby cluster has no consistent point yet", headers=RETRY_AFTER
            )
        check_topic(request, settings.topic.topic)
        request.state.sharing = sharing

    return JsonApplication(
        [*all_routes(registry, cluster_id, settings.election.group), _usage_route(settings, cluster_id, access)],
        media_types=MediaTypes(MEDIA_TYPES, (*MEDIA_TYPES, "application/octet-stream")),
        metrics=metrics,
        problems=problems,
        guard=prepare,
        rewrite=without_context_prefix,
        known=AnswersAtOnce(registry.state),
    )
