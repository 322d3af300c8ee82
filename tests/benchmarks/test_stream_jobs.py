"""The jobs of the streams benchmark compute what its method describes."""

import pytest

from benchmarks import streams
from benchmarks.stream_jobs.odradek_jobs import Enriched, Order, Sale, Totals, User, application


@pytest.mark.parametrize(
    ("job", "expected"),
    [
        ("map", [Sale(0, "ada", "FOOD", 10)]),
        ("window", [Totals(1, 5), Totals(2, 10)]),
        ("regroup", [Totals(1, 5), Totals(2, 10)]),
        ("hopping", [{"start": 0, "end": 60_000, "mean": 5}] * 2),
        ("uncached", [{"start": 0, "end": 60_000, "mean": 5}] * 2),
        ("join", [Enriched(0, 5, "Ada", "gold"), Enriched(1, 5, "Ada", "gold")]),
    ],
)
def test_a_job_writes_its_results(job, expected, tmp_path):
    with application("unused:9092", job, "at_least_once", str(tmp_path), "out").test() as driver:
        if job == "join":
            driver.send("users", User("Ada", "gold"), key="ada", timestamp=0)
        for number, status in enumerate(("paid", "open")):
            driver.send("orders", Order(number, "ada", "tea", "food", 2, 5, "DE", status, 0), key="ada", timestamp=number)
        assert driver.read_values("out") == expected


def test_the_table_has_medians_and_their_ratios_to_java():
    runs = {"sql": [streams.Result(rate, 50) for rate in (900_000, 100_000, 200_000)], "java": [streams.Result(100_000, 250)]}
    text = streams.table({("map", "at_least_once"): runs}, ["sql", "java"])
    assert text.endswith("| Filter and map, at least once | 200 (2.00×) | 100 | 50 (0.20×) / 250 |")
