"""The loads and their rates. `benchmarks/load/secured_cluster` implements each under the same name."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Final

P99_MS_MAX: Final = 100
TRANSACTION_P99_MS_MAX: Final = 1_000


@dataclass(frozen=True, slots=True, kw_only=True)
class Load:
    """Rates are operations per second.

    Attributes:
        rate: the fixed rate at which the cost is measured. It is low enough for three JVMs on two cores.
        warm_up_rate_max: the warm-up raises the rate up to this, or until the machine is saturated.
        p99_ms_max: the limit of the rate search, or None for a load that has only a cost.
        step_s: the length of a search step, which must be several times the p99 limit.
        lead_in_s: how long the load runs before its cost is measured.
        cost_step_s: the length of a step at the fixed rate, which must fit a whole number of operations.
    """

    name: str
    operation: str
    rate: float
    warm_up_rate_max: float = math.inf
    p99_ms_max: float | None = P99_MS_MAX
    step_s: float = 2
    lead_in_s: float = 2
    cost_step_s: float = 3


# The last three share the quiet partitions, which would add to the cost of any later load.
LOADS: Final = (
    Load(name="fanout", operation="A 1 kB record, read by five groups", rate=1_000),
    Load(name="commits", operation="A commit of 12 offsets by one of 20 groups", rate=150),
    Load(
        name="transactions",
        operation="A transaction that copies 25 records to six partitions",
        rate=15,
        p99_ms_max=TRANSACTION_P99_MS_MAX,
        step_s=3,
    ),
    Load(name="share", operation="A record for a share group of 12", rate=75, lead_in_s=3),
    Load(name="compaction", operation="A 100 B update of a compacted topic", rate=20_000, lead_in_s=3),
    Load(
        name="catchup", operation="A new consumer's replay of 50 MB over TLS", rate=0.5, warm_up_rate_max=2, p99_ms_max=None, cost_step_s=4
    ),
    Load(name="secure", operation="A single record with TLS and quotas", rate=150),
    Load(name="small", operation="A single record from 60 producers to 300 partitions", rate=150),
    Load(name="sessionless", operation="A single record, read from 300 partitions without fetch sessions", rate=50),
    Load(name="crowded", operation="A single record among 3,000 quiet partitions", rate=50),
    Load(
        name="monitoring",
        operation="A poll of metadata, lag, log dirs and configs for those",
        rate=0.5,
        warm_up_rate_max=8,
        p99_ms_max=None,
        cost_step_s=4,
    ),
    Load(name="idle", operation="An idle second with those partitions", rate=1, warm_up_rate_max=1, p99_ms_max=None),
)
LOAD_BY_NAME: Final = {load.name: load for load in LOADS}
