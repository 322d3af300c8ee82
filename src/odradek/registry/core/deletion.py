"""Deletes subjects and versions: first softly, so that their IDs still resolve, then permanently. Referenced versions are kept.

A subject that loses its last version also loses its configuration and its mode.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from odradek.registry.core.refusal import Code, Refusal, referenced, subject_not_found, version_not_found
from odradek.registry.core.schema_version import LATEST, SchemaVersion
from odradek.registry.core.scopes import refuse_read_only
from odradek.registry.core.state import State
from odradek.registry.core.subjects import context_of
from odradek.registry.core.topic_records import (
    ContextKey,
    DeleteSubjectKey,
    SchemaKey,
    TopicRecord,
    config_record,
    delete_subject_record,
    mode_record,
    schema_record,
)


def decide_delete_subject(state: State, subject: str, *, is_permanent: bool) -> tuple[list[int], list[TopicRecord]]:
    """Return the deleted version numbers and the records to write.

    Raises:
        Refusal: the subject does not exist, is referenced, or is in the wrong soft-deletion state.
    """
    refuse_read_only(state, subject)
    every, live = state.versions(subject, deleted=True), state.versions(subject)
    if not every:
        raise subject_not_found(subject)
    if is_permanent:
        if live:
            raise Refusal(Code.SUBJECT_NOT_SOFT_DELETED, f"Subject '{subject}' was not deleted first before being permanently deleted")
        _refuse_referenced(state, every, deleted=True)
        return [one.version for one in every], [*_removals(every), *_leftovers(state, subject)]
    if not live:
        raise Refusal(Code.SUBJECT_SOFT_DELETED, f"Subject '{subject}' was soft deleted.Set permanent=true to delete permanently")
    _refuse_referenced(state, live, deleted=False)
    return [one.version for one in live], [delete_subject_record(subject, live[-1].version)]


def decide_delete_version(state: State, subject: str, wanted: int, *, is_permanent: bool) -> tuple[int, list[TopicRecord]]:
    """Return the deleted version number and the records to write. LATEST is the newest live version.

    Raises:
        Refusal: the version does not exist, is referenced, or is in the wrong soft-deletion state.
    """
    refuse_read_only(state, subject)
    every = state.versions(subject, deleted=True)
    if not every or (wanted == LATEST and not is_permanent and not state.versions(subject)):
        raise subject_not_found(subject)
    found = (state.latest(subject) or every[-1]) if wanted == LATEST else state.version(subject, wanted)
    if found is None:
        raise version_not_found(wanted)
    number = found.version
    if is_permanent and not found.is_deleted:
        raise Refusal(
            Code.VERSION_NOT_SOFT_DELETED,
            f"Subject '{subject}' Version {number} was not deleted first before being permanently deleted",
        )
    if not is_permanent and found.is_deleted:
        raise Refusal(
            Code.VERSION_SOFT_DELETED,
            f"Subject '{subject}' Version {number} was soft deleted.Set permanent=true to delete permanently",
        )
    _refuse_referenced(state, [found], deleted=is_permanent)
    if not is_permanent:
        return number, [schema_record(found.deleted())]
    return number, [*_removals([found]), *(_leftovers(state, subject) if len(every) == 1 else ())]


def decide_delete_context(state: State, context: str) -> list[TopicRecord]:
    """Raises Refusal if the context has subjects, including soft-deleted ones."""
    if any(context_of(subject) == context for subject in state.subjects()):
        raise Refusal(Code.CONTEXT_NOT_EMPTY, f"The specified context '{context}' is not empty.")
    return [TopicRecord(ContextKey(context), None)] if context in state.contexts else []


def _refuse_referenced(state: State, versions: Sequence[SchemaVersion], *, deleted: bool) -> None:
    """References among the versions that are deleted together are allowed."""
    going = {(one.subject, one.version) for one in versions}
    for version in versions:
        if any((one.subject, one.version) not in going for one in state.referrers(version.subject, version.version, deleted=deleted)):
            raise referenced(version.subject, version.version)


def _removals(versions: Sequence[SchemaVersion]) -> Iterator[TopicRecord]:
    return (TopicRecord(SchemaKey(one.subject, one.version), None) for one in versions)


def _leftovers(state: State, subject: str) -> Iterator[TopicRecord]:
    """Tombstones for the state that would otherwise apply to a new subject of the same name."""
    yield TopicRecord(DeleteSubjectKey(subject), None)
    if subject in state.configs:
        yield config_record(subject, None)
    if subject in state.modes:
        yield mode_record(subject, None)
