"""`odradek bench`: measures a cluster's throughput and latency, like Kafka's perf tools."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "benchmark a cluster, like Kafka's perf tools",
    verbs={
        "produce": Entry(
            "measure produce throughput and latency",
            "odradek.cli.bench.produce",
            examples=(
                "odradek bench produce speed -n 10000 --size 100",
                "odradek bench produce speed -n 500 --rate 1000 -z lz4",
            ),
        ),
        "consume": Entry(
            "measure consume throughput",
            "odradek.cli.bench.consume",
            examples=("odradek bench consume orders", "odradek bench consume orders -n 5 -o json"),
        ),
        "latency": Entry(
            "measure end-to-end latency",
            "odradek.cli.bench.latency",
            examples=("odradek bench latency speed -n 100", "odradek bench latency speed -n 20 --rate 100 -o json"),
        ),
    },
)
