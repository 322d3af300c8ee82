"""What every persistent query has on this server, whether it is a Streams application or a view in a circuit."""

from __future__ import annotations

import asyncio
import logging
import math
import time
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, ClassVar, TypeVar

from odradek.security.sentences import who
from odradek.sql.errors import SqlError
from odradek.sql.faults import INCOMPLETE, Finding
from odradek.sql.runtime.ddl.view_migrations import unreadable_view_columns
from odradek.sql.runtime.running.running_view import RunningView
from odradek.sql.runtime.running.view_usage import ViewUsage
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import ERRORS_KEPT
from odradek.sql.runtime.server.state import Deployment
from odradek.sql.runtime.server.visibility import allows
from odradek.streams.errors import RecordError
from odradek.streams.runtime.worker import Worker
from odradek.web.access.caller import Need

if TYPE_CHECKING:
    from odradek.sql.runtime.running.output_guard import OutputGuard
    from odradek.sql.runtime.running.runner import Running

log = logging.getLogger("odradek.sql")

T = TypeVar("T")


class Runner(ABC):
    is_in_circuit: ClassVar[bool] = False

    def __init__(self, services: Services, deployment: Deployment, is_paused: Callable[[], bool]) -> None:
        self.deployment = deployment
        # The Streams instance, while there is one.
        self.running: Running | None = None
        self.errors: deque[dict[str, Any]] = deque(maxlen=services.settings[ERRORS_KEPT])
        self.warnings: list[str] = []
        # Why the query is suspended. It then processes nothing, but keeps its offsets and its state.
        self.denial: str | None = None
        # Whether a pull query has waited for the records that were there when the query started.
        self.is_warm = False
        # Whether a wait for a query other than a view has ever ended because it had processed its input.
        self.has_caught_up = False
        # These two are set for a view.
        self.view: RunningView | None = None
        self.output: OutputGuard | None = None
        # What is done, or can be done, about a view whose plan is wrong.
        self.remedy: Callable[[], str] = str
        self._services = services
        self._owner = services.access.owner(deployment.record.owner)
        self._owner.request = f"query {deployment.query.id}"
        self._checks_owner = False
        self._is_paused = is_paused
        self._stopping = asyncio.Event()

    @property
    @abstractmethod
    def has_failed(self) -> bool: ...

    @property
    @abstractmethod
    def runs_elsewhere(self) -> bool:
        """Whether this is an embedded engine that leaves the query to the servers."""

    @property
    @abstractmethod
    def has_joined(self) -> bool:
        """Whether it has joined its group, and so can know the other servers."""

    @property
    def status(self) -> str:
        return "ERROR" if self.has_failed or self.denial else "PAUSED" if self._is_paused() else "RUNNING"

    @property
    def is_active(self) -> bool:
        """Whether waiting for the query's progress makes sense."""
        return self.status == "RUNNING" and not self._stopping.is_set()

    @property
    def may_be_backfilling(self) -> bool:
        """Whether a running query other than a view may lack the records that existed when it started on this server."""
        return self.view is None and not self.has_caught_up and self.is_active

    @property
    def reports_status(self) -> bool:
        """Whether this server tells the readers of a view's topic about its condition."""
        return not self.runs_elsewhere

    @property
    def may_be_busy(self) -> bool:
        """Whether a call of the query's workers may have to wait for a thread."""
        return False

    async def call_unless_busy(self, function: Callable[[Worker], T]) -> list[T]:
        """Call each Streams worker, for work on behalf of all users, which must not wait for this query's thread."""
        return []

    def evidence(self) -> object | None:
        """What `faults` and `warnings` derive from. None unless that is known without waiting."""
        return None

    def unread_messages(self) -> list[str]:
        """Name the unreadable records that make the result wrong. Call `update_warnings` first, or `refresh_unread` unless it is a view."""
        return []

    async def refresh_unread(self) -> None:
        """Raises ClientError."""
        return

    def stop(self) -> None:
        """Make `run` commit and return."""
        self._stopping.set()

    @abstractmethod
    def follow_rename(self, deployment: Deployment) -> None: ...

    @abstractmethod
    async def recover(self, since_s: float) -> bool:
        """Return whether the query is active. If a run that started before `since_s` has failed, restart it first, without the delay."""

    @abstractmethod
    async def leads_replacement(self) -> bool:
        """Whether this server is the one that takes a replacement through its phases, and the replacement has its first result."""

    @abstractmethod
    async def update_warnings(self) -> None: ...

    @abstractmethod
    async def faults(self, since_s: float = math.inf) -> list[Finding]:
        """What is known to make the query's result wrong or incomplete. Call `update_warnings` first.

        A read of a view's stores passes its start on the loop's clock, and also gets the faults that have ended since then.
        """

    @abstractmethod
    def usage(self) -> ViewUsage:
        """What a view costs on this server. This blocks on the disk, and may run in any thread."""

    def _missing_permissions(self) -> list[tuple[str, str]]:
        return [(operation.name, topic) for operation, topic in self.deployment.needs if not allows(self._owner, operation, topic)]

    def check_owner(self) -> None:
        """Suspend or resume the query according to its owner's current ACLs."""
        if not self._checks_owner:
            return
        owner, missing, denial = self._owner, self._missing_permissions(), None
        if missing:
            acls = " and ".join(f"{operation.title()} on the topic {topic}" for operation, topic in missing)
            cause = f"lacks {acls}" if owner.meets(Need.READ) else "was deleted"
            denial = (
                f"the query is suspended, because its owner {who(owner.principal)} {cause}. Its result is outdated until that is fixed."
            )
        elif not owner.has_acls and not self.runs_elsewhere:
            denial = "the query is suspended, because it has an owner, whose ACLs only a server with --kafka-acls can enforce."
        if denial is not None and denial != self.denial:
            for operation, topic in missing:
                owner.audit(operation, "TOPIC", topic, allowed=False)
            self._add_error(denial, "USER")
            log.warning(
                "a persistent query is suspended",
                extra={
                    "query": self.deployment.query.id,
                    "reason": denial,
                    "help": "if its owner lacks an ACL, grant it, or drop the query",
                },
            )
        self.denial = denial

    def _add_error(self, message: str, kind: str) -> None:
        self.errors.append({"timestamp": time.time_ns() // 1_000_000, "errorMessage": message, "type": kind})

    def _report_failure(self, error: Exception, message: str) -> None:
        query_id = self.deployment.query.id
        self._add_error(message, "USER" if isinstance(error, RecordError | SqlError) else "SYSTEM")
        log.error(
            "a persistent query failed and will be restarted",
            extra={
                "query": query_id,
                "reason": message,
                "help": "EXPLAIN with the query's id shows the error; check that its source topics exist, and check its ACLs",
            },
        )
        self._services.processing_log.record_crash(query_id, message)

    def _stop_faults(self, *, has_failed: bool) -> list[Finding]:
        found = []
        if has_failed:
            error = self.errors[-1]["errorMessage"].rstrip(".")
            found.append(Finding(f"the query failed: {error}. It resumes when the cause is gone.", INCOMPLETE))
        if self.denial is not None:
            found.append(Finding(self.denial, INCOMPLETE))
        return found

    def _retyped_inputs(self) -> list[str]:
        causes = unreadable_view_columns(self.deployment.query, self._services.state.catalog)
        return [f"the view no longer follows its input: {cause}. {self.remedy()}" for cause in causes]
