"""`odradek bench`: measures a cluster's throughput and latency, like Kafka's perf tools."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "measure how fast a cluster is, as Kafka's perf tools do",
    verbs={
        "produce": Entry(
            "measure how fast records are written, and how long each takes",
            "odradek.cli.bench.produce",
            examples=(
                "odradek bench produce speed -n 10000 --size 100",
                "odradek bench produce speed -n 500 --rate 1000 -z lz4",
            ),
        ),
        "consume": Entry(
            "measure how fast the records of a topic are read",
            "odradek.cli.bench.consume",
            examples=("odradek bench consume orders", "odradek bench consume orders -n 5 -o json"),
        ),
        "latency": Entry(
            "measure how long a record takes from a producer to a consumer",
            "odradek.cli.bench.latency",
            examples=("odradek bench latency speed -n 100", "odradek bench latency speed -n 20 --rate 100 -o json"),
        ),
    },
)
