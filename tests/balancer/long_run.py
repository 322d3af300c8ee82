"""`python -m tests.balancer.long_run`: counts the moves of self-balancing over virtual days of steady load, at the default settings.

Logs grow at a noisy rate, and retention deletes whole segments, so their sizes follow a sawtooth.
"""

import argparse
import random

from odradek.balancer.load import NO_LOAD, Disk, measured_load
from odradek.balancer.self_balancing import Policy
from tests.balancer.controller_model import Model, partition, spread

DEFAULTS = Policy(interval_ms=30_000, broker_timeout_ms=900_000, moves_max=10, down_percentage_max=34, deletion_delay_ms=60_000)
MIB = 1 << 20
SEGMENT_BYTES = 1 << 30
RETENTION_S = 3_600
PARTITIONS_COUNT = 30
BROKER_IDS = range(1, 7)
# The mean write rate of each partition, in MiB/s.
WORKLOADS = {
    "even": lambda index: 2,
    "skewed": lambda index: 40 / (index + 1),
    # No placement evens out these bytes.
    "one hot partition": lambda index: 4 if index else 200,
    "few active partitions": lambda index: 30 if index < 4 else 0,
}


def moves_per_hour(workload, seed, hours):
    """Half of the brokers start empty."""
    rng = random.Random(seed)
    model = Model(BROKER_IDS, spread(BROKER_IDS[:3], PARTITIONS_COUNT, 2), DEFAULTS)
    rates = [WORKLOADS[workload](index) * MIB * rng.uniform(0.8, 1.2) for index in range(PARTITIONS_COUNT)]
    retained = [int(rate * RETENTION_S) for rate in rates]
    excess = [rng.randrange(SEGMENT_BYTES) if rate else 0 for rate in rates]
    interval_s = DEFAULTS.interval_ms // 1_000
    model.load, counts = NO_LOAD, [0] * hours
    for elapsed_s in range(0, hours * 3_600, interval_s):
        excess = [(size + int(rate * interval_s * rng.uniform(0, 2))) % SEGMENT_BYTES for size, rate in zip(excess, rates, strict=True)]
        held = {one: {} for one in BROKER_IDS}
        for index, row in enumerate(model.rows):
            for one in row:
                held[one][partition(index)] = retained[index] + excess[index]
        model.load = measured_load({one: [Disk("/data", sizes)] for one, sizes in held.items()}, model.load, DEFAULTS.interval_ms)
        counts[elapsed_s // 3_600] += len(model.run(1))
    return counts


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--hours", type=int, default=48)
    parser.add_argument("--seeds", type=int, default=3)
    options = parser.parse_args()
    for workload in WORKLOADS:
        for seed in range(options.seeds):
            counts = moves_per_hour(workload, seed, options.hours)
            print(f"{workload}, seed {seed}: moves by hour:", {hour: count for hour, count in enumerate(counts) if count}, flush=True)


if __name__ == "__main__":
    main()
