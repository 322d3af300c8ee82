"""Per-subject authorization. Listings and errors do not reveal subjects that the user may not read."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from starlette.requests import Request

from odradek.registry.core.registration import SchemaRequest
from odradek.registry.core.schema_version import LATEST, Reference, SchemaVersion
from odradek.registry.core.scopes import mode_in_force
from odradek.registry.core.state import State
from odradek.registry.core.subject_config import Mode
from odradek.registry.core.subjects import context_of, in_context, is_context_only, split
from odradek.registry.sharing import Sharing, team_import
from odradek.security.acl import AclOperation
from odradek.security.service_authorizer import topic_of_subject
from odradek.web.host import caller_of
from odradek.web.refusal import HttpRefusal

READ: Final = AclOperation.READ
WRITE: Final = AclOperation.WRITE
DELETE: Final = AclOperation.DELETE
CONFIGURE: Final = AclOperation.ALTER_CONFIGS
_ACL_NAMES: Final = {READ: "Read or Write", WRITE: "Write", DELETE: "Delete", CONFIGURE: "AlterConfigs"}


def sharing_of(request: Request) -> Sharing:
    sharing: Sharing = request.state.sharing
    return sharing


def may_read(request: Request, subject: str) -> bool:
    return sharing_of(request).may_read_subject(caller_of(request), subject)


async def may_read_shared(request: Request, versions: Sequence[SchemaVersion]) -> bool:
    """Whether a readable schema or topic needs one of the versions. They have the same content. Raises SearchUnfinished."""
    caller, sharing = caller_of(request), sharing_of(request)
    return any(sharing.may_read_version(caller, version) for version in versions) or await sharing.is_needed(caller, versions)


def permitted(request: Request, subject: str | None, operation: AclOperation | None = None) -> str | None:
    """Return the subject if the caller may perform `operation`, by default the route's. None means the global configuration.

    Raises:
        HttpRefusal: the request is not authorized, whether or not the subject exists.
    """
    caller, operation = caller_of(request), operation or request.state.operation
    resource = "REGISTRY" if subject is None else "SUBJECT"
    if what := forbidden_action(request, subject, operation):
        raise caller.denial(operation.name, resource, subject, what)
    if operation is not READ:
        caller.audit(operation.name, resource, subject)
    return subject


def forbidden_action(request: Request, subject: str | None, operation: AclOperation) -> str | None:
    """What completes "alice may not ...", or None if the operation is allowed. Nothing is audited."""
    caller = caller_of(request)
    # A context has no topic, and its settings affect every team.
    governed = None if caller.has_acls and is_context_only(subject or "") else subject
    is_topic_reader = operation is READ and governed is not None and may_read(request, governed)
    if is_topic_reader or caller.allows_subject(operation, governed):
        return None
    what = f"{'read' if operation is READ else 'change'} {'the global settings' if subject is None else subject}"
    acl = "Alter on the cluster" if governed is None else f"{_ACL_NAMES[operation]} on the topic {topic_of_subject(governed)}"
    return f"{what}, which needs {acl}" if caller.has_acls else what


def require_import_grant(request: Request, subject: str | None) -> None:
    """An import chooses IDs, which all subjects share. Raises HttpRefusal."""
    caller = caller_of(request)
    # In a users file, only a grant for all subjects matches the empty name.
    if not caller.is_admin and not caller.allows_subject(WRITE, ""):
        grant = "Alter on the cluster" if caller.has_acls else "Write on `Config:` or on all subjects"
        raise caller.denial("IMPORT", "SUBJECT", subject, f"import schemas with their IDs, which needs {grant}")


def with_permitted_references(request: Request, state: State, subject: str, wanted: SchemaRequest) -> SchemaRequest:
    """Authorize what a request's schema refers to, and its choice of an ID. Raises HttpRefusal."""
    references = tuple(_team_reference(request, state, subject, reference) for reference in wanted.content.references)
    wanted = replace(wanted, content=replace(wanted.content, references=references))
    # The schema is compared with the subject's versions, and an empty one inherits their references.
    earlier = [reference for one in state.with_references(subject) for reference in one.content.references]
    require_references(request, state, subject, [*earlier, *wanted.content.references])
    if wanted.id is not None and request.state.operation is not READ and mode_in_force(state, subject) in (Mode.IMPORT, Mode.FORWARD):
        require_import_grant(request, subject)
    return wanted


def _team_reference(request: Request, state: State, referrer: str, reference: Reference) -> Reference:
    """Point a reference to a Protobuf import at the team's own subject, if the import was registered there."""
    own = team_import(caller_of(request), in_context(context_of(referrer), reference.subject))
    if own is None or not state.versions(own, deleted=True):
        return reference
    return replace(reference, subject=own if reference.subject.startswith(":.") else split(own)[1])


def require_references(request: Request, state: State, subject: str, references: Sequence[Reference]) -> None:
    """Require read access to all transitively referenced subjects, because resolved schemas and errors quote them. Raises HttpRefusal."""
    for referred, found in _referred(state, subject, references):
        is_shared = found is not None and sharing_of(request).may_read_version(caller_of(request), found)
        if not is_shared and not may_read(request, referred):
            raise _reference_denial(request, referred)


async def require_stored_references(request: Request, state: State, version: SchemaVersion) -> None:
    """Like `require_references`, but also allows what the records of a readable topic need. Raises HttpRefusal and SearchUnfinished."""
    for referred, found in _referred(state, version.subject, version.content.references):
        if not may_read(request, referred) and (found is None or not await may_read_shared(request, [found])):
            raise _reference_denial(request, referred)


def _reference_denial(request: Request, referred: str) -> HttpRefusal:
    return caller_of(request).denial(READ.name, "SUBJECT", referred, f"read {referred}, to which the schema refers")


def _referred(state: State, subject: str, references: Sequence[Reference]) -> Iterator[tuple[str, SchemaVersion | None]]:
    """Yield each transitively referenced subject, with the version if it exists."""
    waiting = [(subject, reference) for reference in references]
    seen: set[tuple[str, int]] = set()
    while waiting:
        referrer, reference = waiting.pop()
        referred = in_context(context_of(referrer), reference.subject)
        if (referred, reference.version) in seen:
            continue
        seen.add((referred, reference.version))
        found = state.latest(referred) if reference.version == LATEST else state.version(referred, reference.version)
        yield referred, found
        if found is not None:
            waiting += [(referred, inner) for inner in found.content.references]
