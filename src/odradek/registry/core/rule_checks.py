"""Rejects new data contract rules that no client could execute. Rules that are already stored are kept."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from odradek.registry.core.contracts import Rule, RuleSet
from odradek.registry.core.refusal import Code, Refusal

NAME_LENGTH_MAX: Final = 256
_NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_-]*", re.ASCII)
KINDS: Final = ("TRANSFORM", "CONDITION")
MIGRATION_MODES: Final = ("UPGRADE", "DOWNGRADE", "UPDOWN")
MESSAGE_MODES: Final = ("WRITE", "READ", "WRITEREAD")
# Only these modes run in two phases, which can have different actions, as in "NONE,ERROR".
_TWOFOLD: Final = ("WRITEREAD", "UPDOWN")


def check_rules(rule_set: RuleSet | None) -> None:
    """Raises Refusal if a rule has an invalid name or type, or a mode that its rule list does not allow."""
    if rule_set is None:
        return
    _check(rule_set.migration, MIGRATION_MODES, MIGRATION_MODES[-1])
    _check((*rule_set.domain, *rule_set.encoding), MESSAGE_MODES, MESSAGE_MODES[-1])
    names = [rule.name for rule in rule_set.rules]
    twice = next((name for index, name in enumerate(names) if name in names[:index]), None)
    if twice is not None:
        raise _invalid(f"rule names must be unique, but {twice!r} appears twice")


def _check(rules: Sequence[Rule], modes: Sequence[str], mode_default: str) -> None:
    for rule in rules:
        if not rule.name:
            raise _invalid("a rule has no name")
        if len(rule.name) > NAME_LENGTH_MAX:
            raise _invalid(f"the rule name {rule.name[:20]}... has more than {NAME_LENGTH_MAX} characters")
        if _NAME.fullmatch(rule.name) is None:
            raise _invalid(f"the rule name {rule.name!r} must start with a letter or _, followed by letters, digits, _ and -")
        if not rule.type:
            raise _invalid(f"the rule {rule.name} has no type")
        if rule.kind is not None and rule.kind not in KINDS:
            raise _invalid(f"the rule {rule.name} has the unknown kind {rule.kind}; choose from {', '.join(KINDS)}")
        mode = rule.mode or mode_default
        if mode not in modes:
            raise _invalid(f"the rule {rule.name} has the mode {mode}, but its list allows only {', '.join(modes)}")
        if mode not in _TWOFOLD and any("," in (action or "") for action in (rule.on_success, rule.on_failure)):
            raise _invalid(f"the rule {rule.name} has two actions, but its mode {mode} allows only one")


def _invalid(why: str) -> Refusal:
    return Refusal(Code.INVALID_RULES, f"Invalid ruleset: {why}")
