"""The changes that make a cluster match a folder. Each kind of resource adds its own, and none runs while the plan has a problem."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Final, Literal, TypeVar

from odradek.apply.errors import ApplyError, as_apply_error
from odradek.apply.options import NoProgress, Progress
from odradek.apply.results import PlannedChange, PlanResult
from odradek.base.errors import ExplainedError
from odradek.client.errors import BrokerError, ClientError
from odradek.reassignment.errors import OperationFailed
from odradek.schema.parsed_schema import InvalidSchema
from odradek.security.acl import Acl
from odradek.serde.errors import RegistryRefused, SubjectError

SHOWN_MAX: Final = 20

T = TypeVar("T")


@dataclass(frozen=True)
class Batched:
    """One entry of a request. Consecutive changes with the same `send` share a request.

    `send` receives the values by key, and returns the errors by key. `weight` is the entry's share of the controller's work.
    """

    send: Callable[[dict[Any, Any]], Mapping[Any, ClientError]]
    key: Hashable
    value: object = None
    weight: int = 1

    def __call__(self) -> None:
        for error in self.send({self.key: self.value}).values():
            raise error


@dataclass(frozen=True)
class Change:
    action: Literal["create", "update", "delete"]
    kind: str
    name: str
    run: Callable[[], object]
    details: Sequence[str] = ()
    costs: Sequence[str] = ()
    loses_records: bool = False
    # This topic is counted again just before the change, because it may have received records since the plan.
    deleted_topic: str | None = None
    # A change to the caller's own credentials or permissions runs last.
    affects_caller: bool = False
    # The ACL that it creates or deletes, or the principal whose credentials or quota it changes.
    acl: Acl | None = None
    principal: str | None = None
    is_transfer: bool = False
    # It runs after the changes of this kind, instead of with its own kind.
    follows: str | None = None
    # For INSERT INTO, whose `name` is only a digest.
    query_id: str | None = None

    @property
    def subject(self) -> str:
        """For a connector or a SQL definition, this is how its service names it as a user of topics."""
        return f"{self.kind} {self.query_id or self.name}"

    def __str__(self) -> str:
        return f"{self.action} {self.kind} {self.name}"


@dataclass
class Plan:
    changes: list[Change] = field(default_factory=list)
    problems: list[ApplyError] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    prune: bool = False
    # What should run, but does not. Without `requires_running`, these are notes.
    failures: list[str] = field(default_factory=list)
    requires_running: bool = False
    # The cluster's ACLs, if the folder defines or prunes any.
    existing_acls: set[Acl] = field(default_factory=set)
    # Whether to ask the registry and Connect if the current ACLs allow each change.
    checks_permissions: bool = False
    # Whether the folder's owners are skipped, because the cluster has no authorizer.
    ignores_owners: bool = False
    progress: Progress = field(default_factory=NoProgress)

    @property
    def released_subjects(self) -> set[str]:
        """What the plan deletes, or gives to another owner."""
        return {change.subject for change in self.changes if change.action == "delete" or change.is_transfer}

    def result(self) -> PlanResult:
        changes = [
            PlannedChange(change.action, change.kind, change.name, tuple(change.details), tuple(change.costs), change.loses_records)
            for change in self.changes
        ]
        return PlanResult(tuple(changes), tuple(self.notes), tuple(self.failures))

    def report_failure(self, text: str) -> None:
        (self.failures if self.requires_running else self.notes).append(text)

    def reject(self, what: str, why: str | None = None, help_line: str | None = None) -> None:
        self.problems.append(ApplyError(what, why=why, help_line=help_line))

    @contextmanager
    def checking(self, location: str = "cannot plan") -> Iterator[None]:
        """Record a rejection and continue, so that one run reports all problems. `location` precedes a server's message."""
        try:
            yield
        except ExplainedError as failure:
            self.problems.append(as_apply_error(failure))
        except OperationFailed as error:
            self.reject(str(error), error.why, error.help_line)
        except (BrokerError, RegistryRefused, SubjectError, InvalidSchema) as error:
            self.reject(f"{location}: {error}")

    def raise_problems(self) -> None:
        if len(self.problems) == 1:
            raise self.problems[0]
        if self.problems:
            listed = "\n".join(problem.described() for problem in self.problems[:SHOWN_MAX])
            raise type(self.problems[0])(f"{len(self.problems):,} problems, so nothing was changed\n{listed}")

    def pruned(self, kind: str, unlisted: list[T], name_of: Callable[[T], str] = str) -> list[T]:
        """Which of the resources to delete that are within the folder's prefixes but not in the folder: all of them, or none."""
        if self.prune or not unlisted:
            return unlisted
        self.notes.append(f"not in the folder, and kept without --prune: {kind} {listed(list(map(name_of, unlisted)))}")
        return []


def listed(names: Sequence[str]) -> str:
    more = f" and {len(names) - SHOWN_MAX:,} more" if len(names) > SHOWN_MAX else ""
    return ", ".join(names[:SHOWN_MAX]) + more


def transition(name: str, old: object, new: object, *, unset: str = "removed") -> str:
    return f"{name}: {'' if old is None else f'{old} -> '}{unset if new is None else new}"
