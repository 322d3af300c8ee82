"""The programs in examples/streams and docs/streams.md."""

import runpy
from pathlib import Path

from tests.docs.guide_text import fenced_blocks, guide_and_reference

PROJECT = Path(__file__).resolve().parents[2]
MINUTE = 60_000


def example(name):
    return runpy.run_path(str(PROJECT / "examples" / "streams" / f"{name}.py"))


def test_the_snippets_of_the_manual_run(tmp_path):
    snippets = fenced_blocks(guide_and_reference("streams.md"), "python")
    assert len(snippets) == 5
    (tmp_path / "manual.py").write_text("\n".join(snippets))
    runpy.run_path(str(tmp_path / "manual.py"))


def test_word_count():
    with example("word_count")["app"].test() as driver:
        driver.send("lines", "To be or not to be")
        assert driver.table("word-counts") == {"to": 2, "be": 2, "or": 1, "not": 1}


def test_sessions():
    program = example("sessions")
    with program["app"].test() as driver:
        for minute in (0, 10, 35, 100):
            driver.send("page-views", "/", key="ann", timestamp=minute * MINUTE)
        assert driver.read_pairs("visits") == [("ann", program["Visit"](3, 35 * MINUTE))]


def test_order_payments():
    program = example("order_payments")
    order, settlement = program["Order"], program["Settlement"]
    with program["app"].test() as driver:
        driver.send("orders", order("book", 900), key="1", timestamp=0)
        driver.send("orders", order("lamp", 3000), key="2", timestamp=0)
        driver.send("payments", program["Payment"](900), key="1", timestamp=MINUTE)
        driver.send("orders", order("desk", 9000), key="3", timestamp=12 * MINUTE)
        assert driver.read_pairs("paid-orders") == [("1", settlement("book", 0))]
        assert driver.read_pairs("unpaid-orders") == [("2", settlement("lamp", 3000))]


def test_fraud_alert():
    program = example("fraud_alert")
    payment = program["Payment"]
    with program["app"].test() as driver:
        for country, minute in [("DE", 0), ("FR", 60), ("BR", 65)]:
            driver.send("card-payments", payment(country, 100), key="card", timestamp=minute * MINUTE)
        assert driver.read_values("fraud-alerts") == [program["Alert"]("FR", payment("BR", 100))]
