"""Runs the long searches, which are targets of the Makefile.

    make search NAME=simulate [SEED=N] [COUNT=N] [MINUTES=N]

Without NAME, it lists them, and whether each takes SEED and COUNT.
SEED defaults to a fresh one. MINUTES repeats the search with fresh seeds, and starts no round after that time.
"""

import argparse
import os
import random
import subprocess
import sys
import time
from typing import NamedTuple


class Search(NamedTuple):
    """`seed` and `count` are the target's variables. If they are the same one, it takes FIRST:END, with `default_count` seeds."""

    about: str
    seed: str = ""
    count: str = ""
    default_count: int = 0

    @property
    def options(self):
        return " ".join(option.upper() for option in ("seed", "count") if getattr(self, option))


SEARCHES = {
    "Simulated clusters and storage": {
        "simulate": Search("200 seeds of each scenario; keeps failing seeds (SCENARIO=, SECONDS=20)", "FIRST", "SEEDS"),
        "seeds": Search("all scenarios for an hour, with counts that accumulate in COUNTS="),
        "planted-bugs": Search("the simulator finds the planted bugs (ten minutes)"),
        "elasticity": Search("grow and shrink a cluster, with a crash at every step (five minutes)"),
        "large-cluster": Search("100 brokers: a registration storm, a lost rack and a rolling restart"),
        "faults": Search("fail each storage operation in turn, and crash between any two"),
    },
    "Real processes": {
        "test-kills": Search("each kill test 30 times (ONLY= selects by name)", count="ROUNDS"),
        "torture": Search("kill a node under load 100 times", "SEED", "ROUNDS"),
        "torture-cluster": Search("kill, stop and freeze three nodes 20 times (SPLIT_NETWORK=1, DELAY=50)", "SEED", "ROUNDS"),
        "torture-tls": Search("kill three TLS nodes in turn under librdkafka, 20 times", "SEED", "ROUNDS"),
        "hosts": Search("three secured network hosts under every fault (20 minutes; FAULTS=, AGAINST=kafka)", "SEED"),
        "soak": Search("the whole pipeline under kills, restores, failovers and renewals for an hour", "SEED"),
        "churn": Search("group members join, leave, die and stall (SECONDS=120, PROTOCOL=, AGAINST=kafka)", "SEED"),
        "handlers": Search("stop and kill workers of Consumer.process in 200 histories (AGAINST=kafka)", "SEED", "COUNT"),
        "exactly-once": Search("copy records in transactions while clients and the node are killed, 5 times", "SEED", "ROUNDS"),
        "apply-pairs": Search("apply, kill and export 200 pairs of folders (BROKER=apache-kafka)", "SEED", "COUNT"),
        "chart": Search("install the Helm chart into a real API server, and run the tutorial on its pods"),
    },
    "Other implementations": {
        "generated-requests": Search("responses compared with Apache Kafka's, on one and three brokers", "SEEDS", "SEEDS", 4),
        "generations": Search("the client and the commands with Apache Kafka 2.1 to 4.3 (ten minutes; RELEASE=)"),
        "migration": Search("migrate ZooKeeper clusters of Apache Kafka 2.8 and 3.9 (ten minutes; RELEASE=)"),
        "integrations": Search("the Spark, Flink, ClickHouse, data frame and Pub/Sub recipes (RECIPE=)"),
        "type-matrix": Search("every reader and writer of records compared with confluent-kafka", "RANGE", "RANGE", 2_000),
        "fuzz-c": Search("the C modules compared with Python, under sanitizers, in 500,000 cases", "SEED", "CASES"),
        "plain-loop": Search("1,000 Streams applications compared with plain loops (20 minutes)", "SEEDS", "SEEDS", 1_000),
    },
    "Databases": {
        "differential": Search("the CDC sources compared with Debezium, and the sinks with their source"),
        "column-types": Search("queries over every column type compared with PostgreSQL and MariaDB", "SEED"),
        "copies": Search("tables compared with their copies after 300 histories, and then source-copies", "FIRST", "COUNT"),
        "source-copies": Search("the tables and views of CREATE SOURCE in 200 histories (80 CPU minutes)", "FIRST", "COUNT"),
    },
    "SQL": {
        "sql-transactions": Search("views with whole transactions compared with PostgreSQL's commits (ten minutes)", "SEED"),
        "sql-views": Search("about 2,000 views and TPC-H compared with DuckDB (25 minutes)", "SEED"),
        "sql-tables": Search("the tables of 1,000 persistent queries compared with DuckDB (ten minutes)", "SEED"),
        "sql-standard": Search("20,000 expressions and 1,200 queries compared with PostgreSQL", "SEED"),
        "sql-regress": Search("the queries of PostgreSQL's regression files in DIRECTORY= (five minutes)"),
        "superset": Search("Apache Superset browses, adds and charts every kind of object"),
        "sql-cache": Search("cached and uncached queries of topics in 30 histories (15 minutes)", "SEED", "COUNT"),
        "sql-reads": Search("the same for views and captured tables, in 20 histories each", "SEED", "COUNT"),
        "subscriptions": Search("subscribers through cuts, kills, compaction and replaced views in 30 histories", "SEED", "COUNT"),
        "sql-release": Search("800 ad hoc queries compared with the release in RELEASE_PYTHON=", "SEED"),
        "released-views": Search("continue 200 views from the state that the release in CHECKOUT= writes", "SEED"),
    },
}
BY_NAME = {name: search for group in SEARCHES.values() for name, search in group.items()}


def listing():
    lines = [__doc__]
    for heading, group in SEARCHES.items():
        lines += [f"{heading}:", *(f"  {name:<19}{search.options:<12}{search.about}" for name, search in group.items())]
    return "\n".join(lines)


def make_arguments(name, seed, count):
    search = BY_NAME[name]
    # A target inherits the variables of `make search`. That suits MINUTES, but some have their own meaning for the other two.
    variables = dict.fromkeys(("SEED", "COUNT"), "")
    if search.default_count:
        variables[search.seed] = f"{seed}:{seed + (count or search.default_count)}"
    else:
        variables |= {search.seed: seed, search.count: count or ""}
    return [name, *(f"{variable}={value}" for variable, value in variables.items() if variable)]


def main(arguments, run=subprocess.call, now_s=time.monotonic):
    parser = argparse.ArgumentParser(usage="make search NAME=... [SEED=N] [COUNT=N] [MINUTES=N]")
    parser.add_argument("name", nargs="?", choices=BY_NAME)
    parser.add_argument("--seed", type=int)
    parser.add_argument("--count", type=int)
    parser.add_argument("--minutes", type=float, default=0)
    options = parser.parse_args(arguments)
    if options.name is None:
        print(listing())
        return 0
    for option in ("seed", "count"):
        if getattr(options, option) is not None and not getattr(BY_NAME[options.name], option):
            parser.error(f"{options.name} takes no {option.upper()}")
    end_s = now_s() + 60 * options.minutes
    seed = random.randrange(1 << 30) if options.seed is None else options.seed
    while True:
        words = make_arguments(options.name, seed, options.count)
        print("make", *(word for word in words if not word.endswith("=")), flush=True)
        exit_code = run([os.environ.get("MAKE", "make"), "--no-print-directory", *words])
        if exit_code or now_s() >= end_s:
            return exit_code
        seed = random.randrange(1 << 30)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
