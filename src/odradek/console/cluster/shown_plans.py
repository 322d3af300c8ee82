"""Keeps the drain and rebalance plans that a user has seen, because planning again can give other moves."""

from __future__ import annotations

import secrets
from dataclasses import dataclass
from typing import Final, final

from odradek.balancer.plan import Plan
from odradek.client.admin.replica_layout import ReplicaLayout
from odradek.console.errors import Failure
from odradek.reassignment.operations import Operation

PLANS_MAX: Final = 8
# A plan depends on the sizes of partitions and on free disk space.
PLAN_MINUTES_MAX: Final = 15


@final
@dataclass(frozen=True, slots=True)
class _Shown:
    operation: Operation
    plan: Plan
    layout: ReplicaLayout
    time_s: float


@final
class ShownPlans:
    def __init__(self) -> None:
        self._plans: dict[str, _Shown] = {}

    def add(self, operation: Operation, plan: Plan, layout: ReplicaLayout, now_s: float) -> str:
        """Return the plan's id. `layout` was read before the plan was made."""
        if len(self._plans) >= PLANS_MAX:
            del self._plans[next(iter(self._plans))]
        plan_id = secrets.token_hex(8)
        self._plans[plan_id] = _Shown(operation, plan, layout, now_s)
        return plan_id

    def current(self, plan_id: str, operation: Operation, layout: ReplicaLayout, now_s: float) -> Plan:
        """Return the plan, or raise Failure if it no longer applies."""
        shown = self._plans.get(plan_id)
        if shown is None or shown.operation != operation or now_s - shown.time_s > PLAN_MINUTES_MAX * 60:
            raise Failure("The plan has expired", "Reload the page to review a new plan.", status=409)
        if (shown.layout.replicas, shown.layout.brokers) != (layout.replicas, layout.brokers):
            raise Failure("The plan is outdated", "Brokers or replicas have changed. Reload the page to review a new plan.", status=409)
        return shown.plan
