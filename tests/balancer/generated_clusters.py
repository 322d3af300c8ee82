"""Generated clusters that grow or shrink. `python -m tests.balancer.generated_clusters` prints the worst results of their plans.

Topics are placed in stripes, as the controller does, and differ in size by orders of magnitude.
"""

import argparse
import random
from collections import Counter, defaultdict

from odradek.balancer.balance import plan_balance
from odradek.balancer.brokers import Brokers
from odradek.balancer.drain import plan_drain
from odradek.balancer.load import Load
from odradek.base.identifiers import TopicPartition


def generated_cluster(rng, brokers_count, racks_count):
    replicas, sizes, traffic = {}, {}, {}
    has_traffic = rng.random() < 0.5
    for topic in range(rng.randint(6, 40)):
        factor, size = rng.choice([1, 2, 3, 3, 3, 3]), rng.lognormvariate(19, 1.5)
        racks = [
            rng.sample(range(rack, brokers_count, racks_count), brokers_count // racks_count)
            for rack in rng.sample(range(racks_count), racks_count)
        ]
        ring = [broker_id for stripe in zip(*racks, strict=True) for broker_id in stripe]
        for index in range(rng.choice([1, 3, 6, 12, 24, 24, 50, 100])):
            partition = TopicPartition(f"topic-{topic}", index)
            replicas[partition] = tuple(ring[(index + shift) % brokers_count] for shift in range(factor))
            sizes[partition] = int(size * rng.lognormvariate(0, 0.3))
            traffic[partition] = int(sizes[partition] * rng.uniform(0.5, 1.5) / 3_600) if has_traffic else 0
    return replicas, Load(sizes, traffic)


def planned(seed, *, is_growth):
    """The brokers that remain, the load, and the replicas before and after the plan."""
    rng = random.Random(seed)
    racks_count = rng.choice([1, 3])
    count = rng.choice([6, 9, 12, 18] if racks_count == 3 else [5, 6, 8, 12])
    before, load = generated_cluster(rng, count, racks_count)
    final_count = count + rng.choice([1, 2, 3, 6]) if is_growth else count - rng.choice([1, 2])
    brokers = Brokers({broker_id: f"rack-{broker_id % racks_count}" for broker_id in range(max(count, final_count))})
    moves = plan_balance(before, brokers, load) if is_growth else plan_drain(before, brokers, range(final_count, count), load=load)
    remaining = Brokers({broker_id: brokers.racks[broker_id] for broker_id in range(final_count)})
    return remaining, load, before, before | {move.partition: move.after for move in moves}


def stored(replicas, load):
    totals = Counter()
    for partition, row in replicas.items():
        totals.update(dict.fromkeys(row, load.sizes[partition]))
    return totals


def crowding(holders, groups):
    """The highest count of one topic on a broker, less one, relative to the even share in its group of brokers."""
    topics = defaultdict(Counter)
    for partition, row in holders.items():
        topics[partition.topic].update(row)
    counted = ([counts[broker_id] for broker_id in group] for counts in topics.values() for group in groups)
    return max((max(counts) - 1) / -(-sum(counts) // len(counts)) for counts in counted if any(counts))


def results(seed, *, is_growth):
    """`leaders` is at most 1 if they are within 10% or one of even. `copied` is relative to the bytes that brokers have gained."""
    brokers, load, before, after = planned(seed, is_growth=is_growth)
    racks = [[broker_id for broker_id, rack in brokers.racks.items() if rack == name] for name in set(brokers.racks.values())]
    leaders, even = Counter(row[0] for row in after.values()), len(after) / len(brokers.racks)
    totals = stored(after, load)
    copied = sum(load.sizes[partition] * len(set(row) - set(before[partition])) for partition, row in after.items())
    return {
        "leaders": max(abs(leaders[broker_id] - even) for broker_id in brokers.racks) / max(even / 10, 1),
        "copied": copied / max((totals - stored(before, load)).total(), 1),
        "bytes": max(max(map(totals.__getitem__, rack)) * len(rack) / sum(map(totals.__getitem__, rack)) for rack in racks),
        "replicas": crowding({TopicPartition("all", number): row for number, row in enumerate(after.values())}, racks),
        "topic replicas": crowding(after, racks),
        "topic leaders": crowding({partition: row[:1] for partition, row in after.items()}, [list(brokers.racks)]),
        "second plan": len(plan_balance(after, brokers, load)) if is_growth else 0,
    }


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=500)
    parser.add_argument("--first", type=int, default=0)
    options = parser.parse_args()
    for kind in ("growth", "drain"):
        by_seed = {seed: results(seed, is_growth=kind == "growth") for seed in range(options.first, options.first + options.seeds)}
        for name in by_seed[options.first]:
            ranked = sorted((round(found[name], 2), seed) for seed, found in by_seed.items())
            median, high = ranked[len(ranked) // 2][0], ranked[len(ranked) * 95 // 100][0]
            print(f"{kind}, {name}: median {median}, p95 {high}, worst with their seeds {ranked[-3:]}")


if __name__ == "__main__":
    main()
