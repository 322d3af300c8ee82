"""The registry's Prometheus metrics. No label names a subject, so every user who may read something may read them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Final

from odradek.registry.core.state import State
from odradek.registry.leadership import Leadership
from odradek.schema.parsed_schema import SchemaType
from odradek.web.metrics import Family, Metric

PREFIX: Final = "odradek_registry"
IS_LEADER: Final = Metric(f"{PREFIX}_leader", (), "1 if this instance is the elected leader, otherwise 0.")
LEADER_KNOWN: Final = Metric(f"{PREFIX}_leader_known", (), "1 if this instance knows a leader for writes, otherwise 0.")
SUBJECTS: Final = Metric(f"{PREFIX}_subjects", (), "Subjects with at least one version that is not deleted.")
VERSIONS: Final = Metric(f"{PREFIX}_versions", ("type",), "Schema versions that are not deleted, by schema type.")


def families(state: State, leadership: Leadership) -> Iterator[Family]:
    """The current values."""
    yield IS_LEADER, [((), int(leadership.is_leading))]
    yield LEADER_KNOWN, [((), int(leadership.is_leader_known))]
    subjects, by_type = 0, Counter[str]()
    for subject in state.subjects():
        versions = state.versions(subject)
        subjects += bool(versions)
        for one in versions:
            by_type[one.content.schema_type] += 1
    yield SUBJECTS, [((), subjects)]
    yield VERSIONS, [((kind.value,), by_type[kind.value]) for kind in SchemaType]
