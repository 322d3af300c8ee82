"""Self-balancing metrics. The gauges are 0 on a standby controller."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from odradek.base.prometheus import COUNTER, Family, Metric

if TYPE_CHECKING:
    from odradek.broker.quorum.balancing_driver import BalancingDriver

ACTIONS: Final = Metric("odradek_self_balancing_actions_total", ("action",), "Actions of self-balancing on this node, by kind.", COUNTER)
PENDING: Final = Metric("odradek_self_balancing_pending_moves", (), "Moves between brokers that self-balancing has started or planned.")
BLOCKED: Final = Metric("odradek_self_balancing_blocked", (), "1 while self-balancing waits for an operator, else 0.")


def self_balancing_families(balancing: BalancingDriver | None) -> Iterator[Family]:
    if balancing is None:
        return
    yield ACTIONS, [((action,), count) for action, count in balancing.counts.items()]
    yield PENDING, [((), balancing.pending_count)]
    yield BLOCKED, [((), int(balancing.obstacle is not None))]
