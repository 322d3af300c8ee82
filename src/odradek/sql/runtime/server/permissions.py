"""One caller's view of the catalog, the topics and the registry. Statements reach them only through it."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Awaitable, Callable, Collection
from dataclasses import replace
from typing import Final, NamedTuple, final

from odradek.base.sql_labels import sql_label
from odradek.client import ConsumerRecord
from odradek.client.consumer.newest_records import newest_records
from odradek.security.acl import AclOperation, ResourceKind
from odradek.security.roles import is_role, role_principal
from odradek.security.sentences import action, who
from odradek.sql.engines.adhoc.topic_access import TopicGuard, infer_stream
from odradek.sql.engines.streaming.environment import Environment, Offsets, TopicInfo
from odradek.sql.errors import NotFound, NotSupported, SqlError
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.syntax import statements as s
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.queries import CommonTable, SourceRef
from odradek.sql.results import Rows
from odradek.sql.runtime.followed.session_versions import SessionVersions
from odradek.sql.runtime.server.cluster import as_sql_errors
from odradek.sql.runtime.server.errors import Forbidden, Unauthenticated, Unavailable
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import INTERNAL_PREFIX, USER_PERCENT_MAX, SqlSettings
from odradek.sql.runtime.server.state import State, find_deployment
from odradek.sql.runtime.server.visibility import allows, is_shared_with, reads_all, visible_state
from odradek.sql.user_threads import thread_of
from odradek.web.access.caller import Caller, Need
from odradek.web.refusal import HttpRefusal

_NAMING_A_SOURCE: Final = (
    s.InsertValues,
    s.InsertSelect,
    s.DropSource,
    s.AlterSource,
    s.AlterSkips,
    s.RefreshView,
    s.RenameView,
    s.Describe,
)
_VISIBILITY_HINT: Final = "You see a topic, and the streams, tables and views on it, only with an ACL such as Read on that topic."


def check_login(caller: Caller) -> None:
    """Raises SqlError unless the caller's credentials, and the role that it has set, are still valid."""
    try:
        caller.check_login()
    except HttpRefusal as refusal:
        raise (Unauthenticated if refusal.status == 401 else Unavailable)(refusal.message) from None
    if caller.meets(Need.READ):
        return
    if is_role(caller.principal):
        message = f"Forbidden: the session may no longer act as {who(caller.principal)}."
        raise Forbidden(message, hint="The role was dropped, or you have lost it or have a denial on its resources. Run RESET ROLE.")
    raise Unauthenticated(f"{who(caller.principal)} has no permissions in the users file")


class Draft(NamedTuple):
    """What a transaction with uncommitted definitions sees."""

    state: State
    deleted_topics: frozenset[str]


@final
class Permissions(TopicGuard):
    """A denial is audited, and raises Forbidden."""

    def __init__(self, services: Services, caller: Caller) -> None:
        # The two differ after SET ROLE.
        self.login = self.caller = caller
        # The principal whose share of the server's limits a query uses.
        self.user = caller.principal
        # The session sets this. It starts the query of a plain view with the permissions of its owner.
        self.open_shared_view: Callable[[str], Awaitable[Rows]]
        self._roles: dict[str, Caller] = {}
        self.access = services.access
        self.thread = thread_of(caller.principal)
        # A transaction sets this while one of its queries starts.
        self.before_read: Callable[[str], Awaitable[None]] | None = None
        self.draft: Draft | None = None
        self.versions = SessionVersions()
        self._services = services

    def act_as(self, name: str) -> None:
        """Use only a role's permissions, or with an empty name the login's. A rollback can return to a revoked role, which has none."""
        if name and name not in self._roles:
            self.check_role(name)
        self.caller = self._roles[name] if name else self.login

    def check_role(self, name: str) -> None:
        """Raises SqlError unless the login may act as this role."""
        try:
            is_own_name = self.login.principal == self.access.principal_named(name)
            self._roles[name] = self.login if is_own_name else self.login.as_role(role_principal(name))
        except HttpRefusal as refusal:
            raise (Forbidden if refusal.status == 403 else NotSupported)(f"{refusal.message}.") from None

    def with_current_role(self) -> Permissions:
        """For a statement that takes effect later, when the session may have another role."""
        if not self.caller.has_acls:
            return self
        fixed = copy.copy(self)
        fixed.draft = None
        return fixed

    @property
    def may_have_shared_views(self) -> bool:
        acls = self.caller.acls
        return acls is not None and not acls.view_grantees.isdisjoint(acls.principals_of(self.caller.principal, self.caller.groups))

    def require_shared_view(self, name: str) -> None:
        if not is_shared_with(self.caller, self._services.state, name, self.access):
            raise self.denial("READ", "VIEW", name, f"read the view {sql_label(name)}, which needs SELECT on it")

    def require_query_of_view(self, name: str) -> None:
        """Deny a user who sees the materialized view with this name, but not its query. Any other name passes."""
        if not self.caller.has_acls or find_deployment(state := self.visible(), name) is not None:
            return
        for source in state.catalog.sources.values():
            if source.view is not None and source.name.upper() == name.upper():
                what = f"see or control the query of the view {sql_label(source.name)}"
                hint = "Its owner can do both. A user with Read on the view and on all its inputs can see it."
                raise self.denial("DESCRIBE", "QUERY", source.name, what, hint)

    def visible(self, state: State | None = None) -> State:
        current = self._services.state if self.draft is None else self.draft.state
        return visible_state(self.caller, state or current, self._services.access)

    @property
    def formats(self) -> Formats:
        return self._services.formats_of(self.caller)

    @property
    def is_read_only(self) -> bool:
        return not self.caller.has_acls and not self.caller.meets(Need.WRITE)

    def exceeds_share(self, count: int, limit: int) -> bool:
        return count > max(1, limit * self._services.settings[USER_PERCENT_MAX] // 100) and not self.caller.is_admin

    def sees_topic(self, topic: str) -> bool:
        return allows(self.caller, AclOperation.DESCRIBE, topic)

    def offers_topic(self, topic: str) -> bool:
        """Whether a query can name it as an undeclared topic. The list is a copy, because a query's thread calls this."""
        is_dropped = any(topic in topics for topics in list(self._services.dropped_topics.values()))
        return not is_dropped and self.sees_topic(topic)

    def denial(self, operation: str, resource: str, name: str | None, what: str, hint: str | None = None) -> Forbidden:
        return Forbidden(f"{self.caller.denial(operation, resource, name, what).message}.", hint=hint)

    def require(self, operation: AclOperation, topic: str, hint: str | None = None) -> None:
        if not allows(self.caller, operation, topic):
            needed = f"{operation.name.title()} on that topic" + " and Alter on the cluster" * topic.startswith(INTERNAL_PREFIX)
            plain, explained = action(operation, ResourceKind.TOPIC, topic), self.caller.denied_action(operation, ResourceKind.TOPIC, topic)
            raise self.denial(operation.name, "TOPIC", topic, f"{plain}, which needs {needed}{explained.removeprefix(plain)}", hint)

    async def read(self, topic: str) -> None:
        """Authorize and audit the start of a read, whether it uses the topic or a state store."""
        self.require(AclOperation.READ, topic)
        if self.is_read_only and (origin := await self._services.secret_topics.behind([topic], self._services.state)):
            raise self.denial("READ", "TOPIC", topic, f"read {topic} without the Write permission, because {origin} can contain secrets")
        self.caller.audit("READ", "TOPIC", topic)

    async def may_read(self, topics: Collection[str]) -> bool:
        if self.is_read_only:
            return await self._services.secret_topics.behind(topics, self._services.state) is None
        return reads_all(self.caller, topics)

    def environment(self, settings: SqlSettings, formats: Formats | None = None) -> Environment:
        """The planner's environment. Its lookups wait for the event loop, so they work only in another thread."""
        whole, formats, loop = self._services.environment(settings), formats or self.formats, self._services.loop

        def topic(name: str) -> TopicInfo | None:
            self.require(AclOperation.DESCRIBE, name)
            found = whole.topic(name)
            return found if found is None or allows(self.caller, AclOperation.DESCRIBE_CONFIGS, name) else found._replace(retention_ms=None)

        def inferred(name: str, offsets: Offsets | None = None) -> Source | None:
            with as_sql_errors():
                return infer_stream(name, self._services.cluster.admin, formats.with_dialect(settings.dialect), loop, self, offsets)

        async def read_newest(name: str) -> list[ConsumerRecord]:
            await self.read(name)
            cluster = self._services.cluster
            return [record async for record in newest_records(cluster.admin, [name], cluster.timeout_s)]

        def newest(name: str) -> list[ConsumerRecord]:
            with as_sql_errors():
                return asyncio.run_coroutine_threadsafe(read_newest(name), loop).result()

        def newest_keys(name: str) -> list[bytes]:
            if not asyncio.run_coroutine_threadsafe(self.may_read([name]), loop).result():
                return []
            return [record.key for record in newest(name) if record.key is not None]

        own = replace(whole, formats=formats, topic=topic, infer_stream=inferred, infer_stream_with=inferred)
        return replace(own, newest_records=newest, newest_keys=newest_keys)

    def source_identity(self, database: DatabaseSource) -> str:
        """It waits for the event loop. The result is only for comparisons, so it needs no permission."""
        return self._services.blocking(self._services.source_identity(database))

    def note_hidden(self, statement: s.Statement, error: SqlError) -> None:
        """Audit a statement that failed on a name which the caller may not see. The hint does not depend on whether that exists."""
        if not self.caller.has_acls or isinstance(error, Forbidden):
            return
        missing = _missing_name(error)
        state, visible = self._services.state, self.visible()
        names = {one.full_name: one.written or one.name for one in nodes_of(statement) if isinstance(one, SourceRef)}
        if isinstance(statement, _NAMING_A_SOURCE) and statement.name and getattr(statement, "what", "") not in ("CONNECTOR", "FUNCTION"):
            names[statement.name] = statement.name
        common_tables = {one.name for one in nodes_of(statement) if isinstance(one, CommonTable)}
        unknown = [name for name in names if name.upper() == missing and name not in common_tables and name not in visible.catalog.sources]
        for name in unknown:
            if (source := state.catalog.sources.get(name)) is not None:
                self.caller.audit("DESCRIBE", source.kind, name, allowed=False)
            elif not self.sees_topic(names[name]):
                self.caller.audit("DESCRIBE", "TOPIC", names[name], allowed=False)
        if any(not self.sees_topic(names[name]) for name in unknown):
            error.hint = f"{error.hint or ''} {_VISIBILITY_HINT}".strip()
        query_id = (getattr(statement, "query_id", None) or "").upper()
        if query_id in state.deployments and query_id not in visible.deployments:
            self.caller.audit(getattr(statement, "action", "DESCRIBE"), "QUERY", query_id, allowed=False)


def _missing_name(error: BaseException | None) -> str | None:
    """The upper-case name on which a statement has failed, if any."""
    if error is None:
        return None
    return error.name.upper() if isinstance(error, NotFound) else _missing_name(error.__cause__)


@final
class Reads(TopicGuard):
    """The topics that one query has started to read. It must end when the caller loses the login or one of them."""

    def __init__(self, permissions: Permissions) -> None:
        self.permissions = permissions
        self.topics: set[str] = set()
        # The topics of the followed tables. A transaction keeps their version, so it need not check them.
        self.versioned: set[str] = set()
        # The topics that it names directly. It may also read them through a declaration.
        self.undeclared: set[str] = set()
        self._shared_views: set[str] = set()

    def offers_topic(self, topic: str) -> bool:
        return self.permissions.offers_topic(topic)

    async def read(self, topic: str) -> None:
        if topic not in self.topics:
            await self.permissions.read(topic)
            if self.permissions.before_read is not None and topic not in self.versioned:
                await self.permissions.before_read(topic)
            self.topics.add(topic)

    async def read_undeclared(self, topic: str) -> None:
        await self.read(topic)
        self.undeclared.add(topic)

    def read_shared_view(self, name: str) -> None:
        self.permissions.require_shared_view(name)
        self.permissions.caller.audit("READ", "VIEW", name)
        self._shared_views.add(name)

    def check(self) -> None:
        check_login(self.permissions.caller)
        for name in self._shared_views:
            self.permissions.require_shared_view(name)
        for topic in self.topics:
            self.permissions.require(AclOperation.READ, topic)
