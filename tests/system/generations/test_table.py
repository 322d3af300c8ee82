"""The table that `make generations` writes into the manual; the releases themselves are too much for every day."""

from __future__ import annotations

import asyncio

from odradek.client.errors import ClientError, UnsupportedByBroker
from tests.support.kafka_generations import RELEASES
from tests.system.generations.checks import CHECKS
from tests.system.generations.run import BEGIN, END, MANUAL, outcome_of, table_of, with_table


def test_table_has_a_row_for_each_check_and_a_column_for_each_release() -> None:
    table = table_of({"2.1.1": {"write": "yes", "quorum": "since 3.3"}, "4.3.1": {"write": "no: it did not", "quorum": "yes"}})

    assert table.splitlines() == [
        "| with Apache Kafka | 2.1.1 | 4.3.1 |",
        "| --- | --- | --- |",
        "| write | yes | no |",
        "| quorum | since 3.3 | yes |",
    ]
    assert with_table(f"before\n{BEGIN}old\n{END}behind\n", table) == f"before\n{BEGIN}{table}{END}behind\n"


def test_table_of_the_manual_is_that_of_the_newest_checks() -> None:
    lines = MANUAL.read_text(encoding="utf-8").partition(BEGIN)[2].partition(END)[0].splitlines()

    assert lines[0] == f"| with Apache Kafka | {' | '.join(release.version for release in RELEASES)} |"
    assert [line.split(" | ")[0].removeprefix("| ") for line in lines[2:]] == list(CHECKS)


def test_outcome_says_since_when_there_is_what_a_release_lacks() -> None:
    errors: list[Exception] = [
        UnsupportedByBroker("the broker at 127.0.0.1:1 does not offer DescribeQuorum, which was added in Kafka 3.3"),
        UnsupportedByBroker("it offers Fetch only up to version 3"),
        ClientError("it did not"),
    ]

    async def fail(bootstrap: str) -> None:
        raise errors.pop(0)

    async def scenario() -> list[str]:
        return [await outcome_of(fail, "127.0.0.1:1") for _ in range(3)]

    assert asyncio.run(scenario()) == [
        "since 3.3",
        "no: UnsupportedByBroker: it offers Fetch only up to version 3",
        "no: ClientError: it did not",
    ]
