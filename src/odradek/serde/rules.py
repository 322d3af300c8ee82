"""Runs a schema's data contract rules when records are written and read.

A rule's type selects its executor: `CEL`, `ENCRYPT` or a custom name. An executor is a function of the rule, as the registry returns it,
and the value. A CONDITION must return true, and a TRANSFORM returns the new value. Executors for `CEL` and `JSONATA` are built in. A rule
without an executor fails the record, because skipping an encryption rule would write a secret in plaintext.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping
from enum import StrEnum
from functools import lru_cache
from typing import Any, Final, final

from odradek.base.dependency_errors import DependencyUnavailable
from odradek.serde import cel_rules, jsonata_rules
from odradek.serde.errors import SerdeError
from odradek.serde.migrations import Migration, mode_of
from odradek.serde.registered_schema import RegisteredSchema

log = logging.getLogger("odradek.serde")

RuleExecutor = Callable[[Mapping[str, Any], Any], Any]

# The `enableAt` values that apply to clients. Gateway and server rules are skipped.
_HERE: Final = (None, "ALL", "CLIENT")


class Phase(StrEnum):
    """Whether rules apply to the value, or to its serialized bytes without the schema id."""

    VALUE = "domainRules"
    BYTES = "encodingRules"


@final
class RuleFailed(SerdeError):
    """A rule of the schema rejected a record."""

    def __init__(self, rule: Mapping[str, Any], reason: str) -> None:
        super().__init__(f"the rule {rule.get('name')} of the schema rejects the record: {reason}")
        self.rule = rule


@final
class Rules:
    """`executors` maps rule types to their executors."""

    def __init__(self, executors: Mapping[str, RuleExecutor]) -> None:
        self._executors = {
            cel_rules.CEL: cel_rules.carried_out,
            jsonata_rules.JSONATA: jsonata_rules.carried_out,
            **{name.upper(): executor for name, executor in executors.items()},
        }

    def applied(self, schema: RegisteredSchema, value: Any, phase: Phase, *, is_writing: bool) -> Any:
        """Applies the rules of `schema` to a value.

        Raises:
            RuleFailed: a condition is false, or an executor failed or is missing.
        """
        if not schema.rule_set or schema.rule_set.get("enableAt") not in _HERE:
            return value
        rules = schema.rule_set.get(phase) or ()
        # Reading applies the rules in reverse order.
        for rule in rules if is_writing else reversed(rules):
            mode = rule.get("mode") or "WRITEREAD"
            if not rule.get("disabled") and mode in ("WRITEREAD", "WRITE" if is_writing else "READ"):
                value = self._carried_out(rule, value, is_writing=is_writing)
        return value

    def migrated(self, value: Any, migrations: Iterable[Migration]) -> Any:
        """Applies migration rules to a value.

        Raises:
            RuleFailed: see `applied`.
        """
        for migration in migrations:
            rule_set, is_upgrade = migration.version.rule_set or {}, migration.is_upgrade
            if rule_set.get("enableAt") not in _HERE:
                continue
            rules = rule_set.get("migrationRules") or ()
            for rule in rules if is_upgrade else reversed(rules):
                if not rule.get("disabled") and mode_of(rule) in ("UPDOWN", "UPGRADE" if is_upgrade else "DOWNGRADE"):
                    value = self._carried_out(rule, value, is_writing=is_upgrade)
        return value

    def _carried_out(self, rule: Mapping[str, Any], value: Any, *, is_writing: bool) -> Any:
        executor = self._executors.get(str(rule.get("type")).upper())
        if executor is None:
            kind = rule.get("type")
            problem = f"no executor is registered for rules of the type {kind}; pass rules={{'{kind}': function}}"
            raise RuleFailed(rule, problem) from DependencyUnavailable(problem)
        try:
            outcome = executor(rule, value)
        except DependencyUnavailable as error:
            raise RuleFailed(rule, str(error)) from error
        except Exception as error:
            if _is_ignored(rule, is_writing=is_writing):
                return value
            raise RuleFailed(rule, f"{type(error).__name__}: {error}") from error
        has_succeeded = outcome if rule.get("kind") == "CONDITION" else outcome is not None
        if has_succeeded and (action := _action(rule.get("onSuccess") or "NONE", is_writing)) != "NONE":
            if action in ("ERROR", "DLQ"):
                raise RuleFailed(rule, f"it succeeded, and its onSuccess action is {action}")
            _warn_skipped(str(rule.get("name")), action)
        if rule.get("kind") != "CONDITION":
            if outcome is not None or value is None:
                return outcome
            # A consumer would take None for a tombstone.
            if not _is_ignored(rule, is_writing=is_writing):
                raise RuleFailed(rule, "the transform returned no value")
            return value
        if not outcome and not _is_ignored(rule, is_writing=is_writing):
            raise RuleFailed(rule, rule.get("doc") or f"{rule.get('expr') or 'its condition'} is not true")
        return value


def _is_ignored(rule: Mapping[str, Any], *, is_writing: bool) -> bool:
    """Any `onFailure` action but NONE raises an error."""
    return _action(rule.get("onFailure") or "ERROR", is_writing) == "NONE"


def _action(actions: object, is_writing: bool) -> str:
    """A rule may list two actions: for writing and reading, or for upgrades and downgrades."""
    return str(actions).split(",")[0 if is_writing else -1].strip().upper()


@lru_cache(maxsize=1_000)
def _warn_skipped(rule: str, action: str) -> None:
    log.warning(
        "a rule's custom onSuccess action is not run",
        extra={"rule": rule, "action": action, "help": "only NONE, ERROR and DLQ are supported"},
    )
