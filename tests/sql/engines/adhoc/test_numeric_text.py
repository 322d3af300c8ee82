"""A query that orders numbers as text says so."""

import pytest


@pytest.fixture(scope="module", autouse=True)
def sales(cluster):
    rows = [("9", "7", "01234"), ("100", "7b", "99999"), ("25.5", "8", "12345"), (None, "9", None)]
    cluster.fill("sales", [{"amount": amount, "house": house, "zip": code, "item": {"price": amount}} for amount, house, code in rows])
    cluster.fill("runs", [{"score": score, "took": f"PT{seconds}S", "word": "NaN"} for score, seconds in ((9, 9), ("NaN", 100), (100, 25))])


@pytest.mark.parametrize(
    ("query", "operand"),
    [
        ("SELECT MIN(amount), MAX(amount) FROM sales", "AMOUNT"),
        ("SELECT * FROM sales ORDER BY item->price DESC LIMIT 1", "ITEM->PRICE"),
        ("WITH t AS (SELECT TRIM(amount) AS a FROM sales) SELECT TOPKDISTINCT(a, 2) FROM t", "A"),
        ("SELECT MAX_BY(house, amount) FROM sales", "AMOUNT"),
        ("SELECT RANK() OVER (ORDER BY amount) FROM sales", "AMOUNT"),
        ("SELECT MAX(amount) OVER (PARTITION BY zip) FROM sales", "AMOUNT"),
        ("SELECT house FROM sales WHERE amount > '95'", "AMOUNT"),
        ("SELECT house FROM sales WHERE TRIM(amount) > '95'", "TRIM(AMOUNT)"),
        ("SELECT amount > '95' AND INITCAP(house) = '7' FROM sales", "AMOUNT"),
        ("SELECT a.zip FROM sales a, sales b WHERE a.zip = b.zip AND a.amount <= b.amount", "AMOUNT"),
        ("SELECT (SELECT MAX(amount) FROM sales WHERE zip <= o.zip) FROM sales o", "AMOUNT"),
        ("SELECT COUNT(*) FROM sales a JOIN sales b ON a.amount > b.amount", "AMOUNT"),
        ("SELECT a.zip FROM sales a LEFT JOIN sales b ON a.item->price BETWEEN b.item->price AND '95'", "ITEM->PRICE"),
        ("SELECT b.zip FROM sales a ASOF JOIN sales b ON a.amount >= b.amount", "AMOUNT"),
        ("SELECT zip FROM sales WHERE amount > ALL (SELECT amount FROM sales WHERE house = '7b')", "AMOUNT"),
        ("SELECT a.zip FROM sales a JOIN sales b ON a.zip = b.zip WHERE a.amount > '95'", "AMOUNT"),
        ("SELECT a.zip FROM sales a JOIN sales b ON a.zip = b.zip AND b.amount > '95'", "AMOUNT"),
        ("SELECT a.zip FROM sales a JOIN sales b ON a.zip = b.zip WHERE a.house > '7'", None),
        ("SELECT house FROM sales WHERE UPPER(amount) > '95'", "UPPER(AMOUNT)"),
        ("SELECT CASE WHEN house = '8' THEN CONCAT('n', house::INT::STRING) > zip END FROM sales", None),
        ("SELECT 1 WHERE (SELECT COUNT(*) FROM sales) > 2 AND '1' < '2'", None),
        ("SELECT amount FROM sales UNION SELECT '1' ORDER BY 1", "AMOUNT"),
        ("SELECT MAX(amount::DOUBLE), MAX(house), MIN(zip) FROM sales GROUP BY amount", None),
    ],
)
def test_warning_shows_the_cast(cluster, query, operand):
    cluster.query(query)
    assert [f"CAST({operand} AS DOUBLE)" in one for one in cluster.warnings] == [True] * bool(operand), cluster.warnings


@pytest.mark.parametrize("query", ["SELECT zip FROM sales WHERE {} > '95'", "SELECT {} > '95' FROM sales"])
@pytest.mark.parametrize("operand", ["(SELECT amount FROM sales WHERE house = '7b')", "COALESCE(amount, UUID())"])
def test_operand_that_cannot_be_probed_warns_when_compared_with_a_number_in_quotes(cluster, query, operand):
    cluster.query(query.format(operand))
    assert "compared alphabetically with a number in quotes" in cluster.warnings[-1]


@pytest.mark.parametrize("over", ["", "OVER ()"])
def test_extreme_of_text_can_contain_a_subquery(cluster, over):
    tests = ["zip IN (SELECT zip FROM sales)", "EXISTS (SELECT 1 FROM sales WHERE zip = o.zip)", "zip <> (SELECT MIN(zip) FROM sales)"]
    items = ", ".join(f"{name}(CASE WHEN {test} THEN house END) {over}" for test in tests for name in ("MIN", "MAX"))
    assert set(cluster.query(f"SELECT {items} FROM sales o")) == {("7", "8", "7", "8", "7b", "8")}


def test_histogram_counts_more_than_a_thousand_values(cluster):
    assert cluster.query("SELECT HISTOGRAM(n::STRING)['1500'] FROM GENERATE_SERIES(1, 1500) AS t(n)") == [(1,)]


@pytest.mark.parametrize("cell", ["9,5", "1.234,50", "1,234,567.5", "N/A"])
def test_spellings_from_csv_files_do_not_hide_the_warning(cluster, cell):
    cluster.query(f"SELECT MIN(COALESCE(amount, '{cell}')) FROM sales")
    assert ["--infer-types" in one for one in cluster.warnings] == [True]


@pytest.mark.parametrize("call", ["ARRAY_MAX(ARRAY[{}])", "ARRAY_MIN(ARRAY[{}])", "ARRAY_SORT(ARRAY[{}])", "GREATEST({})", "LEAST({})"])
def test_scalar_functions_warn_of_numbers_but_not_of_codes(cluster, call):
    cluster.query(f"SELECT {call.format('TRIM(amount), TRIM(item->price)')}, {call.format('zip, house')} FROM sales")
    operands = ["ARRAY[TRIM(AMOUNT), TRIM(ITEM->PRICE)]"] if "ARRAY" in call else ["TRIM(AMOUNT)", "TRIM(ITEM->PRICE)"]
    assert [one.partition(" is text that holds only numbers")[0] for one in cluster.warnings] == operands


@pytest.mark.parametrize("query", ["MIN(took) FROM runs", "* FROM runs ORDER BY took", "* FROM runs WHERE took > 'PT20S'"])
def test_durations_that_are_ordered_as_text_cause_a_warning(cluster, query):
    cluster.query(f"SELECT {query}")
    assert ["holds durations" in one for one in cluster.warnings] == [True]


def test_names_of_special_floats_are_numbers_only_among_numbers(cluster):
    rows = cluster.query("SELECT MIN(score), MAX(score), MIN(word) FROM runs")
    assert (repr(rows), cluster.warnings) == ("[(9.0, nan, 'NaN')]", [])
