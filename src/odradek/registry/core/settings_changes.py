"""Builds the records for configuration and mode changes."""

from __future__ import annotations

from collections.abc import Iterator

from odradek.base.json_value import JsonObject
from odradek.registry.core.json_fields import text
from odradek.registry.core.refusal import Code, Refusal, subject_not_found
from odradek.registry.core.rule_checks import check_rules
from odradek.registry.core.scopes import inherited_level, mode_in_force, refuse_read_only
from odradek.registry.core.state import State
from odradek.registry.core.subject_config import Mode, SubjectConfig, level_named, mode_named
from odradek.registry.core.subjects import ABOVE_ALL, DEFAULT_CONTEXT, context_of, is_context_only, is_valid
from odradek.registry.core.topic_records import ClearSubjectKey, TopicRecord, config_record, inheriting_config_record, mode_record
from odradek.schema.compatibility import CompatibilityLevel


def decide_change_config(state: State, scope: str | None, body: JsonObject, level: CompatibilityLevel) -> list[TopicRecord]:
    """Update the settings in a request. `level` is the server's default.

    Raises:
        Refusal: a value is invalid, or the scope is read-only.
    """
    _check_scope(scope)
    refuse_read_only(state, scope)
    given = dict(body)
    # Requests call this field `compatibility`, and responses call it `compatibilityLevel`.
    if "compatibility" in given:
        given["compatibilityLevel"] = given.pop("compatibility")
    if (name := text(given, "compatibilityLevel")) is not None:
        given["compatibilityLevel"] = level_named(name).value
    config = state.configs.get(scope, SubjectConfig()).updated(given)
    check_rules(config.default_rule_set)
    check_rules(config.override_rule_set)
    if config.compatibility_level is not None:
        return [config_record(scope, config)]
    inherited = inherited_level(state, scope, level)
    return [inheriting_config_record(scope, config, inherited)]


def decide_delete_config(state: State, scope: str | None) -> tuple[SubjectConfig, list[TopicRecord]]:
    """Return the deleted configuration and the records to write. Raises Refusal if a subject has none."""
    refuse_read_only(state, scope)
    config = state.configs.get(scope)
    if config is None:
        if scope is not None:
            raise subject_not_found(scope)
        return SubjectConfig(), []
    return config, [config_record(scope, None)]


def decide_change_mode(state: State, scope: str | None, name: str | None, *, is_forced: bool, is_mutable: bool) -> list[TopicRecord]:
    """Set a mode. None removes it.

    Raises:
        Refusal: the mode is unknown, modes are immutable, or IMPORT would mix imported IDs with those of live schemas.
    """
    _check_mutable(is_mutable)
    if name is None:
        return [mode_record(scope, None)] if scope in state.modes else []
    mode = mode_named(name)
    _check_scope(scope)
    if mode is Mode.FORWARD and scope != ABOVE_ALL:
        raise Refusal(Code.INVALID_MODE, f"Invalid mode. FORWARD is only for {ABOVE_ALL}")
    records = []
    if mode is Mode.IMPORT and mode_in_force(state, scope) is not Mode.IMPORT and not is_forced:
        covered = list(_covered(state, scope))
        live = next((subject for subject in covered if state.versions(subject)), None)
        if live is not None:
            raise Refusal(
                Code.NOT_PERMITTED, f"Cannot import since found existing subjects, such as {live}; force=true overrides this check"
            )
        records = [TopicRecord(ClearSubjectKey(subject), {"subject": subject}) for subject in covered]
    return [*records, mode_record(scope, mode.value)]


def decide_delete_mode(state: State, scope: str | None, *, is_recursive: bool, is_mutable: bool) -> tuple[Mode, list[TopicRecord]]:
    """Return the deleted mode and the records to write. `is_recursive` includes the scope's subjects. Raises Refusal if unset."""
    _check_mutable(is_mutable)
    mode = state.modes.get(scope)
    if mode is None and scope is not None:
        raise subject_not_found(scope)
    scopes = [scope] if scope in state.modes else []
    if is_recursive:
        scopes += [one for one in state.modes if one is not None and one != scope and _is_below(one, scope)]
    return mode or Mode.READWRITE, [mode_record(one, None) for one in scopes]


def _covered(state: State, scope: str | None) -> Iterator[str]:
    return (subject for subject in state.subjects() if subject == scope or _is_below(subject, scope))


def _is_below(subject: str, scope: str | None) -> bool:
    """Whether the scope is a context that contains the subject."""
    if scope == ABOVE_ALL:
        return True
    if scope is None:
        return context_of(subject) == DEFAULT_CONTEXT
    return is_context_only(scope) and context_of(subject) == context_of(scope)


def _check_scope(scope: str | None) -> None:
    if scope is not None and not is_context_only(scope) and not is_valid(scope):
        raise Refusal(Code.INVALID_SUBJECT, f"The specified subject '{scope}' is not a valid.")


def _check_mutable(is_mutable: bool) -> None:
    if not is_mutable:
        raise Refusal(Code.NOT_PERMITTED, "Mode changes are not allowed")
