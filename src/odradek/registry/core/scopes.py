"""Resolves a subject's effective configuration and mode: its own, its context's, the global one, or the server default."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.registry.core.refusal import Code, Refusal
from odradek.registry.core.schema_version import SchemaVersion
from odradek.registry.core.state import State
from odradek.registry.core.subject_config import Mode, SubjectConfig
from odradek.registry.core.subjects import DEFAULT_CONTEXT, context_of, has_prefix, in_context, qualified, scopes_above, split
from odradek.schema.compatibility import CompatibilityLevel


def scope_named(subject: str | None) -> str | None:
    """The key of a configuration or mode. None is the global key, which also represents the default context."""
    return None if subject is None or subject == f":{DEFAULT_CONTEXT}:" else subject


def config_in_force(state: State, subject: str | None, level: CompatibilityLevel) -> SubjectConfig:
    """The effective configuration. `level` is the server's default compatibility level."""
    above = SubjectConfig(compatibility_level=level)
    for scope in reversed(list(scopes_above(subject))):
        if (found := state.configs.get(scope)) is not None:
            above = found.over(SubjectConfig(compatibility_level=above.compatibility_level))
    own = state.configs.get(subject)
    if own is None:
        return above
    inherited = SubjectConfig(
        normalize=above.normalize,
        validate_fields=above.validate_fields,
        validate_new_schemas=above.validate_new_schemas,
        validate_rules=above.validate_rules,
        compatibility_policy=above.compatibility_policy,
        compatibility_group=above.compatibility_group,
        compatibility_level=above.compatibility_level,
    )
    return own.over(inherited)


def inherited_level(state: State, subject: str | None, level: CompatibilityLevel) -> str:
    """The compatibility level of a subject that has none of its own. `level` is the server's default."""
    configs = (state.configs.get(scope) for scope in scopes_above(subject))
    return next((config.compatibility_level for config in configs if config is not None and config.compatibility_level), level.value)


def mode_in_force(state: State, subject: str | None) -> Mode:
    """The effective mode. READONLY_OVERRIDE in an enclosing scope overrides a subject's own mode."""
    above = [state.modes.get(scope) for scope in scopes_above(subject)]
    if Mode.READONLY_OVERRIDE in above:
        return Mode.READONLY_OVERRIDE
    return next((mode for mode in (state.modes.get(subject), *above) if mode is not None), Mode.READWRITE)


def refuse_read_only(state: State, subject: str | None) -> None:
    """Raises Refusal if the effective mode is read-only."""
    if mode_in_force(state, subject).is_read_only:
        raise Refusal(Code.NOT_PERMITTED, f"Subject {subject} is in read-only mode" if subject else "The registry is in read-only mode")


def found_anywhere(state: State, subject: str) -> str:
    """For reads: if an unqualified subject is not in the default context, search the other contexts."""
    if subject.startswith(":.") or state.latest(subject, deleted=True) is not None:
        return subject
    others = (qualified(context, subject) for context in state.all_contexts())
    return next((other for other in others if state.versions(other)), subject)


def behind_alias(state: State, subject: str) -> str:
    """Resolve an alias to its target subject. Other subjects are returned unchanged."""
    config = state.configs.get(subject)
    return subject if config is None or not config.alias else in_context(context_of(subject), config.alias)


def aliases_with_prefix(state: State, prefix: str) -> dict[str, list[str]]:
    """The aliases that match a prefix, grouped by their target subjects."""
    found: dict[str, list[str]] = {}
    for alias, config in state.configs.items():
        if alias is not None and config.alias and has_prefix(alias, prefix):
            found.setdefault(behind_alias(state, alias), []).append(alias)
    return found


def carriers_of(state: State, schema_id: int, subject: str) -> list[SchemaVersion]:
    """The versions that use an ID in a subject's context, live ones first. An empty subject means the default context."""
    context, name = split(subject)
    found = state.with_id(schema_id, context)
    if found or not name or context != DEFAULT_CONTEXT:
        return found
    # An unqualified subject may refer to the same name in any context.
    return [one for other in state.all_contexts() for one in state.with_id(schema_id, other) if split(one.subject)[1] == name]


def of_subject(versions: Sequence[SchemaVersion], subject: str) -> SchemaVersion | None:
    """Among versions with the same ID, pick the one of the given subject, or else the first."""
    return next((one for one in versions if one.subject == subject), versions[0] if versions else None)
