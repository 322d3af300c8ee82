"""The rate search and the tables of the three-node benchmark, on invented steps, and one run of its loads. No duration is asserted."""

import math
import shutil
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from benchmarks.brokers.clusters import odradek_cluster
from benchmarks.brokers.odradek_install import CHECKOUT, NotMeasurable
from benchmarks.secured_cluster import measuring, publish, tables
from benchmarks.secured_cluster.loads import LOAD_BY_NAME, LOADS
from benchmarks.secured_cluster.nodes import running_nodes
from benchmarks.secured_cluster.results import Measurement, Results, Step, read_results
from benchmarks.secured_cluster.verdicts import (
    PRECISION,
    SEARCH_STEPS_MAX,
    Doubt,
    Limit,
    capacity_of,
    cost_of,
    has_held,
    next_rate,
    next_warm_up_rate,
)

COMMITS = LOAD_BY_NAME["commits"]
SATURATED = {"p99_ms": 500, "idle_cores": 0}


def step(rate, **changes):
    """Two seconds in which the load keeps up on a quiet machine."""
    steady = Step(
        rate=rate,
        operations=round(2 * rate),
        elapsed_s=2,
        p99_ms=10,
        start_delay_p99_ms=1,
        was_aborted=False,
        broker_cores=0.6,
        busiest_thread_cores=0.3,
        compiler_cores=0,
        generator_cores=0.2,
        other_cores=0,
        idle_cores=1.2,
    )
    return replace(steady, **changes)


def searched(respond, load=COMMITS):
    measurement = Measurement(cost_steps=[respond(load.rate), respond(load.rate)])
    while (rate := next_rate(load, measurement.cost_steps, measurement.search_steps)) is not None:
        measurement.search_steps.append(respond(rate))
    return measurement


def capacity(measurement):
    return capacity_of(COMMITS, measurement.cost_steps, measurement.search_steps)


def cluster_that_sustains(rate_max, **changes):
    return lambda rate: step(rate, **changes) if rate <= rate_max else step(rate, **changes | SATURATED)


@pytest.mark.parametrize("rate_max", [30, 149, 150, 1_000, 5_000, 100_000])
def test_search_finds_the_highest_rate_within_its_precision(rate_max):
    found = capacity(searched(cluster_that_sustains(rate_max)))

    assert rate_max / PRECISION <= found.step.rate <= rate_max
    assert found.limit is Limit.MACHINE


def test_search_continues_when_one_pause_fails_a_step():
    pauses = [300]

    def respond(rate):
        if rate == 600 and pauses:
            return step(rate, p99_ms=pauses.pop())
        return cluster_that_sustains(5_000)(rate)

    assert capacity(searched(respond)).step.rate == 4_800


def test_search_ends_with_a_lower_bound_when_no_rate_fails():
    measurement = searched(step)

    assert len(measurement.search_steps) == SEARCH_STEPS_MAX
    assert capacity(measurement).is_lower_bound


def test_rate_is_a_lower_bound_when_the_time_ran_out_before_the_bisection():
    assert capacity_of(COMMITS, [step(300)], [step(1_200, **SATURATED)]).limit is Limit.NOT_REACHED


def test_search_finds_no_rate_when_every_step_fails():
    measurement = searched(cluster_that_sustains(0))

    assert capacity(measurement).step is None
    assert measurement.search_steps[-1].rate == COMMITS.rate / 8


@pytest.mark.parametrize(
    ("last", "rate"),
    [
        (step(600), 2_400),
        (step(600, compiler_cores=1.2, idle_cores=0), 600),
        (step(600, compiler_cores=0.4, broker_cores=1.4, idle_cores=0), 300),
        (step(150, compiler_cores=0.4, broker_cores=1.4, idle_cores=0), 150),
        (step(600, idle_cores=0), None),
        (step(600, was_aborted=True), None),
    ],
)
def test_warm_up_leaves_the_compiler_enough_cpu_and_ends_when_it_is_idle_at_the_limit(last, rate):
    assert next_warm_up_rate(COMMITS, last) == rate


def test_warm_up_does_not_raise_the_rate_of_an_idle_cluster():
    assert next_warm_up_rate(LOAD_BY_NAME["idle"], step(1)) is None


def test_step_fails_within_the_p99_limit_when_its_backlog_grows():
    transactions = LOAD_BY_NAME["transactions"]

    assert has_held(transactions, step(100, p99_ms=900))
    assert not has_held(transactions, step(100, p99_ms=900, elapsed_s=2.9))
    assert not has_held(transactions, step(100, was_aborted=True))


@pytest.mark.parametrize(
    ("changes", "limit"),
    [
        ({"busiest_thread_cores": 0.95}, Limit.THREAD),
        ({"idle_cores": 0.1}, Limit.MACHINE),
        ({"idle_cores": 0.1, "generator_cores": 1.3}, Limit.GENERATOR),
        ({"start_delay_p99_ms": 150}, Limit.GENERATOR),
        ({}, Limit.LATENCY),
    ],
)
def test_limit_is_what_ran_out_in_the_slowest_failed_step(changes, limit):
    steps = [step(1_200, **SATURATED), step(350, p99_ms=200, **changes)]

    assert capacity_of(COMMITS, [step(300)], steps).limit is limit


@pytest.mark.parametrize(
    ("first", "second", "doubts"),
    [
        ({}, {}, set()),
        ({"compiler_cores": 0.5}, {"compiler_cores": 0.5}, {Doubt.WARMING}),
        ({"compiler_cores": 0.1}, {"broker_cores": 0.4}, {Doubt.WARMING}),
        ({}, {"broker_cores": 0.4}, set()),
        ({"other_cores": 0.9}, {}, {Doubt.BUSY}),
        ({}, {"operations": 400}, {Doubt.MISSED_RATE}),
    ],
)
def test_cost_is_in_doubt_when_its_steps_were_disturbed(first, second, doubts):
    assert cost_of([step(300, **first), step(300, **second)]).doubts == doubts


@pytest.fixture
def results():
    """Odradek uses half of Kafka's CPU time and reaches twice its rate."""
    ours = {load.name: searched(cluster_that_sustains(8.1 * load.rate, broker_cores=0.3), load) for load in LOADS}
    theirs = {load.name: searched(cluster_that_sustains(4.1 * load.rate), load) for load in LOADS}
    measurements = {"Odradek": ours, "Apache Kafka": theirs}
    return Results(date="2026-01-31", machine="a machine", commit="abc", versions={}, is_trial=False, measurements=measurements)


@pytest.fixture
def checkout(tmp_path):
    (tmp_path / publish.SIZING_PAGE).parent.mkdir(parents=True)
    (tmp_path / publish.SIZING_PAGE).write_text("<!-- secured-cluster -->\n<!-- end -->\n")
    for page in (publish.PERFORMANCE_PAGE, publish.README):
        shutil.copy(CHECKOUT / page, tmp_path / page)
    return tmp_path


def line_with(word, text):
    (line,) = [line for line in text.splitlines() if word in line and line.startswith("|")]
    return line.strip("| ").split(" | ")[1:]


def test_saved_results_are_published_on_all_three_pages(results, checkout):
    results.measurements["Odradek"]["share"] = searched(cluster_that_sustains(1_000, broker_cores=0.54), LOAD_BY_NAME["share"])
    results.save(checkout / "results.json")

    pages = publish.publish(read_results(checkout / "results.json"), checkout)

    performance, readme, sizing = ((checkout / page).read_text(encoding="utf-8") for page in pages)
    rates = "1,200 (machine) / 600 (machine)"
    assert line_with("(`commits`)", performance) == ["150", "2,000 / 4,000", "0.500", "2,000 / 2,000", "1.00", rates, "2.00"]
    worst_thread = float(line_with("Busiest thread, all loads", performance)[3])
    assert f"worst of 12 loads on three nodes, the busiest thread needs **{worst_thread:g} times**" in readme
    assert line_with("A commit", sizing) == ["0.30 at 150 per s", "1,200 (machine)", "0.30", "30"]


def test_doubts_and_failures_reach_the_page_and_the_readme_has_no_marks(results, checkout):
    results.measurements["Apache Kafka"]["commits"] = searched(cluster_that_sustains(1_300, compiler_cores=0.5))
    results.measurements["Odradek"]["share"] = Measurement(failure="a record is missing")

    pages = publish.publish(results, checkout)

    performance, readme, _ = ((checkout / page).read_text(encoding="utf-8") for page in pages)
    assert line_with("(`commits`)", performance)[1] == "2,000 / 4,000†"
    assert "† JVM still warming.\n\n`share` failed on Odradek: a record is missing." in performance
    assert "worst of 11 loads" in readme
    assert "†" not in readme


def test_cost_is_marked_when_the_cleaner_was_behind(results, tmp_path):
    results.measurements["Odradek"]["compaction"].is_cleaner_behind = True
    results.save(tmp_path / "results.json")

    assert line_with("(`compaction`)", tables.performance_section(read_results(tmp_path / "results.json")))[1] == "15.0¶ / 30.0"


def test_cost_and_rate_are_marked_when_the_fixed_rate_exceeds_the_highest_one(results):
    results.measurements["Apache Kafka"]["commits"] = searched(cluster_that_sustains(100))

    cells = line_with("(`commits`)", tables.performance_section(results))

    assert cells[1] == "2,000 / 4,000‖"
    assert cells[-2].endswith("‖")


def test_rate_has_no_ratio_when_the_generator_was_the_limit(results):
    results.measurements["Odradek"]["commits"] = searched(cluster_that_sustains(2_500, generator_cores=1.4))

    assert line_with("(`commits`)", tables.performance_section(results))[-2:] == ["≥ 2,400 (generator) / 600 (machine)", "–"]


def test_trial_and_incomplete_run_are_not_published(results, checkout):
    with pytest.raises(NotMeasurable, match="--quick"):
        publish.publish(replace(results, is_trial=True), checkout)
    del results.measurements["Apache Kafka"]["idle"]
    with pytest.raises(NotMeasurable, match="Apache Kafka has no results for idle"):
        publish.publish(results, checkout)


@pytest.mark.timeout(900)
@pytest.mark.slow
@pytest.mark.skipif(shutil.which("go") is None or sys.platform != "linux", reason="the benchmark needs Go and Linux")
def test_every_load_passes_its_checks_after_another_one_has_failed(tmp_path):
    effort = measuring.Effort(time_ratio=0.05, quiet_topics=5, wait_s=300)
    with running_nodes(odradek_cluster(Path(sys.executable).with_name("odradek"), None), tmp_path) as nodes:
        measuring.create_user_and_acls(nodes)
        failed = measuring.measure(nodes, replace(COMMITS, name="misspelled"), effort, search_end_s=0)
        measured = {load.name: measuring.measure(nodes, load, effort, math.inf if load is COMMITS else 0) for load in LOADS}

    assert 'unknown load "misspelled"' in failed.failure
    assert {name: measurement.failure for name, measurement in measured.items() if measurement.failure} == {}
    assert all(cost_of(measurement.cost_steps).cpu_us > 0 for measurement in measured.values())
    assert measured["commits"].search_steps
