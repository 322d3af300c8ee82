"""Plans the changes to subjects, on top of the plan of `odradek schema sync`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from graphlib import CycleError, TopologicalSorter
from typing import Any, Final, Literal

from odradek.apply.changes import Change, Plan, transition
from odradek.apply.cluster import Cluster
from odradek.apply.errors import ApplyError
from odradek.apply.folder import Folder
from odradek.schema.compatibility import CompatibilityLevel, incompatibilities
from odradek.schema.formats import parse, under_policy
from odradek.serde.registered_schema import Refusal, Schema
from odradek.serde.registry_client import RegistryClient, registry_path
from odradek.serde.subjects.plan import CHANGED, SAME, Step, planned
from odradek.serde.subjects.rejection import Reason, reasons_of, registered_version
from odradek.serde.subjects.versions import LATEST, NOT_FOUND, earlier_schemas, settings_of_subject, versions_of, with_versions

_NO_DRY_RUN: Final = "this registry has no dry run, so your permissions and the subjects' modes are checked only when they are written"
_OLD_VERSION: Final = "OLD_VERSION"


def call(registry: RegistryClient, method: str, *path: str, body: object = None) -> Any:
    response = registry.ask(method, registry_path(*path), body)
    if isinstance(response, Refusal):
        raise ApplyError(f"the registry rejected {method} {registry_path(*path)}: {response}")
    return response


def _dry_run(plan: Plan, registry: RegistryClient, subject: str, action: Literal["register", "configure", "delete"]) -> None:
    """Only Odradek's registry has a dry run. No other is sent a write before the plan is accepted."""
    if not plan.checks_permissions or _NO_DRY_RUN in plan.notes:
        return
    response = registry.ask("GET", registry_path("v1", "dry-run", "subjects", subject, action))
    if isinstance(response, Refusal) or not isinstance(response, dict) or "problem" not in response:
        plan.notes.append(_NO_DRY_RUN)
    elif response["problem"] is not None:
        raise ApplyError(f"cannot {action} subject {subject}: {response['problem']}")


def is_registration_denied(registry: RegistryClient, subject: str) -> bool:
    """Whether the caller lacks the permission, whatever the subject's mode. False if the registry has no dry run."""
    response = registry.ask("GET", registry_path("v1", "dry-run", "subjects", subject, "register") + "?verbose=true")
    return isinstance(response, dict) and bool(response.get("denied"))


def subject_config(registry: RegistryClient, subject: str) -> dict[str, Any]:
    """The subject's own settings, without the registry's defaults."""
    response = registry.ask("GET", registry_path("config", subject))
    if not isinstance(response, Refusal):
        return {name: value for name, value in response.items() if value is not None}
    if response.status != NOT_FOUND:
        raise ApplyError(f"cannot read the settings of subject {subject}: {response}")
    return {}


def plan_schemas(plan: Plan, cluster: Cluster, folder: Folder) -> dict[str, Schema]:
    """Return the schemas that the plan registers."""
    registry = cluster.registry
    new_subjects = folder.schemas.keys() - call(registry, "GET", "subjects")
    coming: dict[str, Schema] = {}
    for found in planned(registry, folder.schemas):
        step = _following(found, coming)
        cluster.progress.show(f"planning subject {step.subject}")
        with plan.checking(str(step.file)):
            is_revert = any(reason.kind == _OLD_VERSION for reason in step.reasons)
            if is_revert:
                step = replace(step, result=SAME if _repeats_latest(registry, step) else CHANGED, reasons=())
            if pinned := [one for one in step.schema.references if one.version != LATEST and one.subject in new_subjects]:
                raise ApplyError(
                    f"{step.file} refers to version {pinned[0].version} of {pinned[0].subject}, which the registry does not have",
                    help_line="remove the version to use the folder's schema, or run `odradek schema import` first",
                )
            new_level = _plan_level(
                plan, registry, step.subject, folder.compatibility.get(step.subject), is_new=step.subject in new_subjects
            )
            if step.result != SAME:
                _dry_run(plan, registry, step.subject, "register")
                costs = _check(registry, step, new_level, coming, is_revert=is_revert)
                details = [f"{one.change} {one.path}" for one in step.changes] + [f"uses the new {one}" for one in step.waits_for]
                details += ["an earlier version becomes the latest again"] if is_revert else []
                register = partial(_register_again if is_revert else _register, registry, step)
                plan.changes.append(
                    Change("create" if step.subject in new_subjects else "update", "subject", step.subject, register, details, costs)
                )
                coming[step.subject] = step.schema
    return coming


def _following(step: Step, coming: Mapping[str, Schema]) -> Step:
    """A new level can admit a referenced schema that `planned` expected to be rejected."""
    waits_for = sorted({one.subject for one in step.schema.references if one.version == LATEST and one.subject in coming})
    return replace(step, result=CHANGED, waits_for=waits_for, reasons=()) if waits_for else step


def _register(registry: RegistryClient, step: Step) -> None:
    registry.register(step.subject, with_versions(registry, step.schema))


def _register_again(registry: RegistryClient, step: Step) -> None:
    """A plain registration would only return the earlier version."""
    body = {**with_versions(registry, step.schema).as_json(), "version": LATEST}
    call(registry, "POST", "subjects", step.subject, "versions", body=body)


def _repeats_latest(registry: RegistryClient, step: Step) -> bool:
    """After a revert, a registry's lookup may still return the earlier of the two equal versions."""
    found = registered_version(registry, step.subject, with_versions(registry, step.schema))
    if found is None:
        return False
    earlier, latest = (registry.version(step.subject, version).schema for version in (found, versions_of(registry, step.subject)[-1]))
    return (earlier.text, earlier.references) == (latest.text, latest.references)


def _plan_level(plan: Plan, registry: RegistryClient, subject: str, level: str | None, *, is_new: bool) -> str | None:
    """Return the effective compatibility level if it changes."""
    config = subject_config(registry, subject)
    old = config.pop("compatibilityLevel", None)
    if old == level:
        return None
    if level is None and config:
        raise ApplyError(f"resetting the level of {subject} would also remove {', '.join(config)}", help_line="set it under `subjects`")
    _dry_run(plan, registry, subject, "configure")
    run = partial(call, registry, "PUT" if level else "DELETE", "config", subject, body={"compatibility": level} if level else None)
    details = [transition("level", old, level, unset="the registry's default")]
    # No listing shows the level of a subject without versions, so an interrupted run must not leave one.
    plan.changes.append(Change("update", "compatibility", subject, run, details, follows="subject" if is_new else None))
    return level or str(call(registry, "GET", "config")["compatibilityLevel"])


def _check(registry: RegistryClient, step: Step, new_level: str | None, coming: Mapping[str, Schema], *, is_revert: bool) -> list[str]:
    """Return the incompatibilities that the level allows. The registry has not checked a new level, new references or a revert."""
    _reject(step, [one for one in step.reasons if new_level is None or one.version is None])
    level, policy = settings_of_subject(registry, step.subject)
    new = under_policy(parse(step.schema.schema_type, step.schema.text, _referenced(registry, step.schema, coming), is_new=True), policy)
    earlier = earlier_schemas(registry, step.subject, policy)

    def reasons(under: str) -> list[Reason]:
        return [reason for one in incompatibilities(new, earlier, CompatibilityLevel(under)) for reason in reasons_of(one)]

    if new_level is not None or step.waits_for or is_revert:
        _reject(step, reasons(new_level or level))
    return [str(one) for one in reasons("FULL")]


def _reject(step: Step, reasons: list[Reason]) -> None:
    if reasons:
        raise ApplyError(f"{step.file}: subject {step.subject} would reject the schema", why="; ".join(map(str, reasons)))


def _referenced(
    registry: RegistryClient, schema: Schema, coming: Mapping[str, Schema], texts: dict[str, str] | None = None
) -> dict[str, str]:
    """The texts of all references after the plan, dependencies first."""
    texts = {} if texts is None else texts
    for one in (one for one in schema.references if one.name not in texts):
        if one.version == LATEST and one.subject in coming:
            _referenced(registry, coming[one.subject], coming, texts)
            texts[one.name] = coming[one.subject].text
        else:
            registered = registry.referenced(with_versions(registry, replace(schema, references=(one,))))
            texts |= {name: found.text for name, found in registered.items() if name not in texts}
    return texts


def plan_subject_deletions(plan: Plan, registry: RegistryClient, folder: Folder, subjects: list[str]) -> None:
    """Soft deletion keeps the schema ids, so existing records stay readable."""
    users = {subject: _referring_subjects(registry, subject) - {subject} for subject in subjects}
    for name, (_, schema) in folder.schemas.items():
        for reference in schema.references:
            users.get(reference.subject, set()).add(name)
    for subject, names in users.items():
        _dry_run(plan, registry, subject, "delete")
        if remaining := [name for name in sorted(names) if name not in users]:
            raise ApplyError(f"cannot prune subject {subject}: {', '.join(remaining)} refers to it", help_line="add it to the folder")
    try:
        for subject in TopologicalSorter(users).static_order():
            plan.changes.append(Change("delete", "subject", subject, partial(call, registry, "DELETE", "subjects", subject)))
    except CycleError as error:
        raise ApplyError(f"cannot prune subjects whose versions refer to each other: {', '.join(error.args[1])}") from error


def _referring_subjects(registry: RegistryClient, subject: str) -> set[str]:
    schema_ids: set[int] = set()
    for version in versions_of(registry, subject):
        schema_ids.update(call(registry, "GET", "subjects", subject, "versions", str(version), "referencedby"))
    subjects: set[str] = set()
    for schema_id in sorted(schema_ids):
        uses = call(registry, "GET", "schemas", "ids", str(schema_id), "versions")
        subjects.update(use["subject"] for use in uses)
    return subjects
