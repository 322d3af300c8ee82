"""Reports, tables and the published page."""

from __future__ import annotations

from dataclasses import replace

import pytest

from benchmarks import publish
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.report.comparison import Report, RowResult, less, more
from benchmarks.report.headlines import HEADLINES, with_headlines
from benchmarks.report.page import with_result, with_sections
from benchmarks.report.table import figure_text, markdown_table, spread_text, text_table
from benchmarks.report.worst_loss import worst_loss
from benchmarks.rows.clients import consumer_tool_figures, tool_figures
from benchmarks.rows.table import ROWS, chosen_rows

THROUGHPUT = more("throughput", "MB/s")
MEMORY = less("memory", "MiB")


@pytest.fixture
def report() -> Report:
    fast = RowResult("fast", "Produce & fetch", "our load", (THROUGHPUT, less("p99", "ms")))
    fast.figures = {
        "Odradek": [{"throughput": 400.0, "p99": 1.0}, {"throughput": 300.0, "p99": 2.0}, {"throughput": 500.0, "p99": 1.5}],
        "Kafka": [{"throughput": 100.0, "p99": 4.0}, {"throughput": 100.0, "p99": 4.0}, {"throughput": 100.0, "p99": 3.0}],
    }
    small = RowResult("small", "Idle", "none", (MEMORY,), {"Odradek": [{"memory": 300.0}], "Kafka": [{"memory": 400.0}]})
    lost = RowResult("lost", "Lost", "none", (MEMORY,), {"Odradek": [{}], "Kafka": [{"memory": 9.0}]}, ["Odradek, run 1: it fell"])
    return Report(
        measured="Odradek",
        against=["Kafka"],
        machine="a machine",
        date="2026-01-31",
        runs=3,
        versions={"Odradek": "1"},
        rows=[fast, small, lost],
    )


@pytest.mark.parametrize(
    ("figure", "expected"),
    [(0, "0"), (0.00123, "0.0012"), (0.0456, "0.046"), (1.234, "1.23"), (12.34, "12.3"), (123.4, "123"), (123456.7, "123,457")],
)
def test_figure_has_about_three_digits_and_no_exponent(figure: float, expected: str) -> None:
    assert figure_text(figure) == expected


def test_spread_names_its_ends_when_there_is_more_than_one_run() -> None:
    assert spread_text([2.0]) == "2.00"
    assert spread_text([3.0, 1.0, 2.0]) == "2.00 (1.00–3.00)"
    assert spread_text([]) == "–"


def test_table_shows_every_figure_with_its_ratio(report: Report) -> None:
    lines = [" ".join(line.split()) for line in text_table(report, "Kafka").splitlines()]

    assert lines[1:] == [
        "Produce & fetch",
        "throughput, MB/s 400 (300–500) 100 (100–100) 4.00 (3.00–5.00)",
        "p99, ms 1.50 (1.00–2.00) 4.00 (3.00–4.00) 0.500 (0.250–0.500)",
        "Idle",
        "memory, MiB 300 400 0.750",
        "Lost",
        "memory, MiB – 9.00 –",
        "not measured: Odradek, run 1: it fell",
    ]


def test_page_table_has_the_spread_and_names_failures(report: Report) -> None:
    table = markdown_table(report, "Kafka")

    assert "| Produce & fetch (`fast`) | throughput, MB/s | 400 | 100 | 4.00 (3.00–5.00) | higher |" in table
    assert "Not measured: `lost`, Odradek, run 1: it fell." in table


def test_ratios_pair_the_runs_that_both_brokers_finished() -> None:
    result = RowResult("row", "Row", "load", (THROUGHPUT,))
    result.figures = {
        "a": [{"throughput": 10.0}, {}, {"throughput": 30.0}, {"throughput": 1.0}],
        "b": [{"throughput": 5.0}, {"throughput": 7.0}, {"throughput": 10.0}, {"throughput": 0.0}],
    }

    assert result.ratios_of("a", "b", THROUGHPUT) == [2.0, 3.0]


def test_only_the_marked_section_of_a_page_is_replaced() -> None:
    page = "Intro\n<!-- a -->\nold\n<!-- end -->\nText\n<!-- b -->\nkept\n<!-- end -->\n"

    assert with_sections(page, {"a": "new"}) == page.replace("old\n", "\nnew\n\n")
    assert with_sections(page.replace("old\n", ""), {"a": "new"}) == page.replace("old\n", "\nnew\n\n")
    with pytest.raises(ValueError, match="0 sections named 'c'"):
        with_sections(page, {"c": "new"})


def test_publishing_a_row_replaces_only_its_own_lines(report) -> None:
    fast, small = (replace(report, rows=[row]) for row in report.rows[:2])
    page = publish.PAGE.read_text(encoding="utf-8")
    first = with_result(with_result(page, "node", fast, "commit-1"), "node", small, "commit-2")

    assert set(page.splitlines()) < set(first.splitlines())
    assert "| Produce & fetch (`fast`) | throughput, MB/s | 400 | 100 |" in first
    assert with_result(first, "node", fast, "commit-3") == first.replace("commit-1", "commit-3")
    assert "| `fast`, `small` |" in with_result(first, "node", fast, "commit-2")


def test_published_rows_exist_and_cover_the_headlines() -> None:
    rows = [row for _, _, row in publish.ROWS.values()]

    assert {(row, metric) for _, row, metric in HEADLINES} <= {(row.name, metric.name) for row in rows for metric in row.metrics}


def test_readme_has_the_figures_of_the_performance_page():
    readme = publish.README.read_text(encoding="utf-8")

    assert with_headlines(readme, publish.PAGE.read_text(encoding="utf-8")) == readme, "run `python -m benchmarks.publish --headlines`"


@pytest.mark.parametrize(
    ("ratio", "result"),
    [
        ("0.8 (0.7-0.9)", "**1.2 times worse**"),
        ("1.2 (1.1-1.3)", "1.2 times better"),
        ("1.2 (0.9-1.3)", "a tie"),
        ("0.98 (0.97-0.99)", "a tie"),
    ],
)
def test_headline_has_a_winner_only_if_its_ratio_is_clearly_not_one(ratio, result):
    page = f"| Full speed (`capacity`) | records, k/s | 1 | 1 | {ratio} | higher |\n{publish.PAGE.read_text(encoding='utf-8')}"
    table = with_headlines("<!-- headlines -->\n<!-- end -->", page)

    assert [line.split("|")[4].strip() for line in table.splitlines() if line.startswith("| Capacity")] == [result]


@pytest.mark.parametrize(
    ("table", "factor", "rival"),
    [
        ("| Job | Streams |\n|---|--:|\n| a | 1,439 (1.5×) |\n| b | 20 (0.0005×) |\n| c | 30 (9000×) |", 2_000, "Kafka Streams"),
        ("| Call | ÷ confluent-kafka |\n|---|--:|\n| a | 0.8 (0.7–0.9) |\n| b | 1,200 |\n| c | 0.0001 |", 1_200, "confluent-kafka"),
    ],
)
def test_worst_loss_is_found_in_any_table_and_in_either_direction(table, factor, rival):
    loss = worst_loss(f"\n{table}\n\n{publish.PAGE.read_text(encoding='utf-8')}")

    assert (loss.factor, loss.case, loss.family.rival) == (pytest.approx(factor), "b", rival)


def test_rows_are_chosen_by_name_and_by_beginning_in_the_order_of_the_table() -> None:
    assert [row.name for row in chosen_rows("fetch-64k, produce-16k")] == ["produce-16k", "fetch-64k"]
    assert {row.name for row in chosen_rows("produce-single*")} == {"produce-single", "produce-single-100"}
    assert chosen_rows(None) == ROWS
    with pytest.raises(NotMeasurable, match="there is no row prodoce"):
        chosen_rows("prodoce")


def test_every_row_has_a_name_of_its_own_and_says_which_load_drives_it() -> None:
    names = [row.name for row in ROWS]

    assert len(set(names)) == len(names)
    assert all(row.load and row.metrics for row in ROWS)


def test_figures_of_the_producer_tool_come_from_its_last_line() -> None:
    output = (
        "400000 records sent, 80000.0 records/sec (7.63 MB/sec), 3.1 ms avg latency, 40.0 ms max latency.\n"
        "1000000 records sent, 123456.8 records/sec (11.77 MB/sec), 3.21 ms avg latency, 55.00 ms max latency, "
        "2 ms 50th, 9 ms 95th, 17 ms 99th, 40 ms 99.9th.\n"
    )

    assert tool_figures(output, 1_000_000) == {"records": 123.4568, "p99": 17.0}
    with pytest.raises(NotMeasurable, match="did not finish"):
        tool_figures(output, 2_000_000)


def test_figures_of_the_consumer_tool_are_the_rate_of_its_fetches() -> None:
    output = "WARNING: something, with, commas\n2026-01-01 00:00:00:000, 2026-01-01 00:00:05:000, 95.3, 19.0, "
    output += "1000000, 200000.0, 3000, 2000, 47.6, 500000.0\n"

    assert consumer_tool_figures(output, 1_000_000) == {"records": 500.0}
    with pytest.raises(NotMeasurable, match="read 1000000 of 1000001"):
        consumer_tool_figures(output, 1_000_001)
    with pytest.raises(NotMeasurable, match="did not finish"):
        consumer_tool_figures("Could not find a coordinator", 1)
