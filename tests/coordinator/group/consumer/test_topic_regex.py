"""Regular expressions mean what they mean to Apache Kafka, whose results are in the transcript of a conversation with it."""

from __future__ import annotations

from pathlib import Path

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.coordinator.group.consumer import topic_regex
from odradek.coordinator.group.consumer.re2j_syntax import DEPTH_MAX
from tests.system.conformance.differential.scripts_expressions import EXPRESSIONS, NAMES, matched_names

TRANSCRIPT = Path(__file__).parents[3] / "system/conformance/differential/transcripts/expressions_match_what_re2j_matches.txt"
ANSWERS = dict(line.rsplit(": ", 1) for line in TRANSCRIPT.read_text().split("\n") if line)


@pytest.mark.parametrize("expression", EXPRESSIONS)
def test_expression_matches_what_it_matches_in_kafka(expression: str) -> None:
    """Names with other characters than ASCII, and without: these are matched by another form of the expression."""
    is_refused = topic_regex.complaint_about(expression) is not None
    expected = ANSWERS[repr(expression)]
    assert is_refused == (expected == f"error {ErrorCode.INVALID_REGULAR_EXPRESSION.value}")
    if not is_refused:
        assert matched_names(topic_regex.matching(expression, NAMES)) == expected
        ascii_names = [name for name in NAMES if name.isascii()]
        assert topic_regex.matching(expression, ascii_names) == topic_regex.matching(expression, NAMES) & set(ascii_names)


def test_expression_that_would_take_long_is_refused() -> None:
    """Apache Kafka takes them, and its coordinator's time."""
    assert topic_regex.complaint_about("(a{1000}){1000}") == "it is too large"
    assert topic_regex.complaint_about("(" * (DEPTH_MAX + 1) + "a" + ")" * (DEPTH_MAX + 1)) == "its groups are nested too deeply"


def test_topics_of_an_expression_are_followed_as_they_come_and_go() -> None:
    """Whoever asks sees every topic there is, however many changes he has missed."""
    topics: dict[str, object] = {"orders-0": None, "bills": None}
    assert topic_regex.matching_topics("orders.*", topics) == {"orders-0"}
    for number in range(1, 128):
        topics = {name: object() for name in topics if name != f"orders-{number - 2}"} | {f"orders-{number}": object()}
        if number % 3:
            expected = {name for name in topics if name.startswith("orders")}
            assert topic_regex.matching_topics("orders.*", topics) == expected
        else:
            assert topic_regex.matching_topics("bi.*", topics) == {"bills"}
    assert topic_regex.matching_topics("orders.*", {}) == frozenset()


def test_only_new_topics_are_matched_however_many_expressions_and_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    expressions = [f"team{number}-.*" for number in range(300)]
    topics: dict[str, object] = {"team0-old": None}
    for expression in expressions:
        topic_regex.matching_topics(expression, topics)
    matching, matched = topic_regex.matching, set[str]()
    monkeypatch.setattr(topic_regex, "matching", lambda expression, names: matched.update(names) or matching(expression, names))

    for number in range(100):
        topics = topics | {f"team{number}-new": None}
        topic_regex.matching_topics(expressions[-1], topics)

    assert topic_regex.matching_topics(expressions[0], topics) == {"team0-old", "team0-new"}
    assert sum(len(topic_regex.matching_topics(expression, topics)) for expression in expressions) == 101
    assert matched == topics.keys() - {"team0-old"}


def test_matches_are_right_when_the_cache_is_too_small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(topic_regex, "CACHE_SIZE_MAX", 20)
    topics: dict[str, object] = {"a1": None, "b1": None}
    assert [topic_regex.matching_topics(f"{letter}.", topics) for letter in "aba"] == [{"a1"}, {"b1"}, {"a1"}]
