"""One report as table, page, chart and file."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree

import pytest

from benchmarks.brokers.odradek_install import CHECKOUT, NotMeasurable
from benchmarks.report.comparison import COMMIT, BoundResult, Report, RowResult, less, more
from benchmarks.report.diagram import bars, svg
from benchmarks.report.document import document
from benchmarks.report.file import report_as_json, report_from_json, with_rows_again
from benchmarks.report.headlines import headlines, write_headlines
from benchmarks.report.limits import LIMITS
from benchmarks.report.section import with_kept_rows
from benchmarks.report.table import bound_text, figure_text, markdown_table, result_counts, spread_text, text_table
from benchmarks.rows.clients import consumer_tool_figures, tool_figures
from benchmarks.rows.cluster import ROWS as CLUSTER_ROWS
from benchmarks.rows.encrypted import ROWS as ENCRYPTED_ROWS
from benchmarks.rows.node import slowest_imports
from benchmarks.rows.table import ROWS, chosen_rows

THROUGHPUT = more("throughput", "MB/s", 1.5, 3.0)
MEMORY = less("memory", "MiB", 0.2, 0.1)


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
        command="compare",
        runs=3,
        versions={"Odradek": "1"},
        rows=[fast, small, lost],
        import_times=[("odradek.slow", 12.34)],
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


def test_bounds_point_where_better_is() -> None:
    assert (bound_text(THROUGHPUT, 1.5), bound_text(MEMORY, 0.2), bound_text(MEMORY, None)) == ("≥ 1.5", "≤ 0.2", "–")


def test_table_shows_every_figure_with_its_ratio_and_result(report: Report) -> None:
    lines = [" ".join(line.split()) for line in text_table(report, "Kafka").splitlines()]

    assert lines[1:] == [
        "Produce & fetch",
        "throughput, MB/s 400 (300–500) 100 (100–100) 4.00 (3.00–5.00) ≥ 1.5 ≥ 3 goal met",
        "p99, ms 1.50 (1.00–2.00) 4.00 (3.00–4.00) 0.500 (0.250–0.500) – –",
        "Idle",
        "memory, MiB 300 400 0.750 ≤ 0.2 ≤ 0.1 BELOW FLOOR",
        "Lost",
        "memory, MiB – 9.00 – ≤ 0.2 ≤ 0.1 not compared",
        "not measured: Odradek, run 1: it fell",
    ]


def test_only_figures_with_a_floor_are_counted(report: Report) -> None:
    assert result_counts(report, "Kafka") == {BoundResult.GOAL: 1, BoundResult.FLOOR: 0, BoundResult.BELOW: 1, BoundResult.UNKNOWN: 1}


def test_every_line_of_the_table_has_all_columns(report: Report) -> None:
    lines = markdown_table(report, "Kafka").splitlines()

    assert len(lines) == 2 + 3
    assert {line.count("|") for line in lines} == {9}


def test_page_has_figures_with_a_floor_what_limits_them_and_failures(report: Report) -> None:
    page = document(replace(report, rows=[replace(report.rows[0], row="latency"), *report.rows[1:]]))

    assert (
        f"| Produce & fetch (`latency`) | throughput, MB/s | 400 | 100 | 4.00 (3.00–5.00) | ≥ 1.5, ≥ 3 | goal met | {LIMITS['latency']} |"
        in page
    )
    assert "| p99, ms |" not in page
    assert "- Lost: Odradek, run 1: it fell" in page


def test_every_row_says_what_limits_it() -> None:
    assert set(LIMITS) == {row.name for row in (*ROWS, *CLUSTER_ROWS, *ENCRYPTED_ROWS)}


def test_performance_page_and_chart_are_generated_from_the_stored_figures() -> None:
    report = report_from_json((CHECKOUT / "docs" / "performance.json").read_text())

    assert (CHECKOUT / "docs" / "performance.md").read_text() == document(report)
    assert (CHECKOUT / "docs" / "performance.svg").read_text() == svg(report, report.against[0])


def test_headlines_of_the_readme_are_generated_from_the_stored_figures(tmp_path: Path) -> None:
    report = report_from_json((CHECKOUT / "docs" / "performance.json").read_text())
    readme = tmp_path / "README.md"
    readme.write_text((CHECKOUT / "README.md").read_text().replace("| 0.", "| 7."))

    write_headlines(report, readme)

    assert headlines(report) in (CHECKOUT / "README.md").read_text()
    assert headlines(report) in readme.read_text()


def test_bar_is_longer_where_the_broker_is_better_also_where_less_is_better(report: Report) -> None:
    throughput, memory = bars(report, "Kafka")

    assert (throughput.factor, throughput.least, throughput.greatest, throughput.floor) == (4, 3, 5, 1.5)
    assert memory.factor == pytest.approx(400 / 300)
    assert (memory.floor, memory.goal) == pytest.approx((5, 10))
    assert memory.result is BoundResult.BELOW


def test_chart_is_well_formed_and_names_what_is_compared(report: Report) -> None:
    root = ElementTree.fromstring(svg(report, "Kafka"))

    texts = [element.text for element in root.iter("{http://www.w3.org/2000/svg}text")]
    assert "Odradek: how many times better than Kafka" in texts
    assert "Produce & fetch: throughput" in texts
    edges = [float(element.get(name, "0")) for element in root.iter() for name in ("x", "x1", "x2", "width")]
    assert min(edges) >= 0
    assert max(edges) <= float(root.get("width", "0"))


def test_chart_without_bars_says_that_nothing_was_compared(report: Report) -> None:
    assert "nothing was compared" in svg(report, "another broker")


def test_report_is_the_same_after_writing_and_reading(report: Report) -> None:
    again = report_from_json(report_as_json(report))

    assert text_table(again, "Kafka") == text_table(report, "Kafka")
    assert document(again) == document(report)
    assert report_as_json(again) == report_as_json(report)


def test_rows_measured_again_replace_earlier_ones_and_the_others_keep_their_origin(report: Report) -> None:
    again = RowResult("fast", "Produce & fetch", "our load", (THROUGHPUT,), {"Odradek": [{"throughput": 900.0}]})
    new = RowResult("new", "New", "none", (MEMORY,))
    later = replace(
        report, date="2027-01-01", command="compare --rows fast,new", runs=5, versions={COMMIT: "abc"}, rows=[again, new], import_times=[]
    )

    both = with_rows_again(report, later)

    assert [row.row for row in both.rows] == ["fast", "small", "lost", "new"]
    assert both.rows[0] is again
    assert [both.origin_of(row).date for row in both.rows] == ["2027-01-01", report.date, report.date, "2027-01-01"]
    assert [both.origin_of(row).commit for row in both.rows] == ["abc", "unknown", "unknown", "abc"]
    assert report_from_json(report_as_json(both)).rows[1].origin == report.origin_of(report.rows[1])
    assert f"| `small`, `lost` | {report.date} | unknown | a machine |\n| all others | 2027-01-01 | abc | a machine |" in document(both)
    assert both.runs == 5, "the most that any row has"
    assert both.import_times == report.import_times
    assert "| Machine |\n|---|---|---|---|\n| all | " in document(report)


@pytest.mark.parametrize(
    ("figure", "stolen_before", "stolen", "is_taken", "is_named"),
    [("memory", 0, 4, True, False), ("memory", 0, 6, False, False), ("p99", 0, 2, False, False), ("p99", 9, 2, True, True)],
)
def test_row_that_the_host_has_spoilt_replaces_only_a_worse_one_and_is_named(
    report: Report, figure: str, stolen_before: float, stolen: float, is_taken: bool, is_named: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    def having_lost(percent: float) -> Report:
        figures: dict[str, list[Mapping[str, float]]] = {"Odradek": [{figure: 1.0}], "Kafka": [{figure: 2.0, "stolen": percent}]}
        return replace(report, rows=[RowResult("small", "Idle", "none", (less(figure, "ms", 1.0),), figures)])

    later = having_lost(stolen)

    both = with_rows_again(having_lost(stolen_before), later)

    assert (both.rows[0] is later.rows[0]) == is_taken
    assert ("small stays as it was" in capsys.readouterr().err) != is_taken
    assert ("`small` (2.0 %): take these with care" in document(both)) == is_named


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


def test_slowest_imports_are_sorted_by_their_own_time() -> None:
    output = "import time: self [us] | cumulative | imported package\nimport time:       100 |      90000 |   a.package\n"
    output += "import time:      2500 |       2500 |     b.module\nsomething else\n"

    assert slowest_imports(output) == [("b.module", 2.5), ("a.package", 0.1)]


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


def test_section_keeps_the_rows_that_were_not_measured_again() -> None:
    before = "## Clients\n\nmeasured yesterday\n\n| what | ratio |\n|---|---|\n| send | 1 |\n| get | 2 |\n"
    after = "## Clients\n\nmeasured today\n\n| what | ratio |\n|---|---|\n| get | 3 |\n| table | 4 |\n"
    whole = "## Clients\n\nmeasured today\n\n| what | ratio |\n|---|---|\n| send | 1 |\n| get | 3 |\n| table | 4 |\n"

    assert with_kept_rows(before, after) == whole
    assert with_kept_rows("", after) == after
