"""Plans the registrations that sync a registry with a folder of schemas. Referenced subjects come first.

The plan deletes nothing: subjects that are not in the folder stay unchanged.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

from odradek.schema.changes import Change, changes
from odradek.serde.errors import RegistryRefused, SubjectError
from odradek.serde.registered_schema import Schema
from odradek.serde.registry_client import RegistryClient
from odradek.serde.subjects.rejection import Reason, refusal_reasons, registered_version
from odradek.serde.subjects.versions import LATEST, parsed, versions_of, with_versions

NEW, CHANGED, SAME, REFUSED = "new", "changed", "as it was", "refused"


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """The plan for one subject. `result` is `new`, `changed`, `as it was` or `refused`."""

    subject: str
    file: Path
    schema: Schema
    result: str
    changes: Sequence[Change] = ()
    reasons: Sequence[Reason] = ()
    # Referenced subjects that get a new version first. Until then, the registry cannot check this schema.
    waits_for: Sequence[str] = ()


def planned(registry: RegistryClient, folder: Mapping[str, tuple[Path, Schema]]) -> Iterator[Step]:
    """Yield the steps in dependency order.

    Raises:
        SubjectError: the references form a cycle.
    """
    coming: set[str] = set()
    for subject in _referred_first(folder):
        file, schema = folder[subject]
        waits_for = sorted({one.subject for one in schema.references if one.version == LATEST} & coming)
        try:
            step = _step(registry, subject, file, schema, waits_for)
        except (SubjectError, RegistryRefused) as error:
            reason = Reason(kind="REFUSED", explanation=str(error))
            step = Step(subject=subject, file=file, schema=schema, result=REFUSED, reasons=[reason])
        if step.result in (NEW, CHANGED):
            coming.add(subject)
        yield step


def _referred_first(folder: Mapping[str, tuple[Path, Schema]]) -> list[str]:
    needed = {subject: {one.subject for one in schema.references} & folder.keys() for subject, (_, schema) in folder.items()}
    try:
        return list(TopologicalSorter(needed).static_order())
    except CycleError as error:
        raise SubjectError(f"circular schema references: {' - '.join(error.args[1])}") from error


def _step(registry: RegistryClient, subject: str, file: Path, schema: Schema, waits_for: Sequence[str]) -> Step:
    there = versions_of(registry, subject)
    result = CHANGED if there else NEW
    if waits_for:
        return Step(subject=subject, file=file, schema=schema, result=result, waits_for=waits_for)
    settled = with_versions(registry, schema)
    version = registered_version(registry, subject, settled)
    if version is not None and version == there[-1]:
        return Step(subject=subject, file=file, schema=schema, result=SAME)
    if version is None:
        reasons = refusal_reasons(registry, subject, settled, str(file))
    else:
        explanation = (
            f"it is version {version}, and registering it again does not make it the latest; delete the later versions, or change its doc"
        )
        reasons = [Reason(kind="OLD_VERSION", explanation=explanation)]
    found: list[Change] = []
    if there and not any(reason.kind == "INVALID_SCHEMA" for reason in reasons):
        latest = parsed(registry, registry.version(subject, there[-1]).schema, f"version {there[-1]} of {subject}", is_new=False)
        found = changes(latest, parsed(registry, settled, str(file)))
    return Step(subject=subject, file=file, schema=schema, result=REFUSED if reasons else result, changes=found, reasons=reasons)
