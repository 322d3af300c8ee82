"""The brokers that a plan can use."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import final

from odradek.base.machines import shared_machines


@final
@dataclass(frozen=True, slots=True)
class Brokers:
    """The rack of every registered broker. A fenced broker keeps its rack, because its replicas count again when it returns.

    A broker is cordoned when all its log directories are (KIP-1066). It keeps its replicas and gets no new ones. `machines` is empty
    unless brokers share machines.
    """

    racks: Mapping[int, str | None]
    fenced: frozenset[int] = frozenset()
    cordoned: frozenset[int] = frozenset()
    machines: Mapping[int, str] = field(default_factory=dict)

    @classmethod
    def on_hosts(
        cls, racks: Mapping[int, str | None], hosts: Mapping[int, str], fenced: frozenset[int], cordoned: frozenset[int]
    ) -> Brokers:
        """Where brokers share machines, a machine without a rack is its own rack."""
        machines = shared_machines(hosts)
        return cls(
            {broker_id: machines.get(broker_id) if rack is None else rack for broker_id, rack in racks.items()}, fenced, cordoned, machines
        )

    @property
    def live(self) -> frozenset[int]:
        return frozenset(self.racks) - self.fenced

    @property
    def targets(self) -> frozenset[int]:
        """The brokers that can receive new replicas."""
        return self.live - self.cordoned
