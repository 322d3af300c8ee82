"""The JDK's recorded answers, and the cases that its generator does not produce."""

import json
import re

import pytest

from odradek.base.java.regex import CLASS_DEPTH_MAX, UNICODE_WORDS, compile_pattern, compile_subscription
from odradek.mirror.core.flow import expressions
from odradek.security.principal_mapping import PrincipalMapping
from tests.base.java.jdk_table import TABLE, verdict


def test_every_answer_agrees_with_the_jdk_or_is_a_documented_difference():
    page = (TABLE.parents[3] / "docs/java-patterns.md").read_text()
    accepted = {"agree", *re.findall(r"^\| ([^|]+) \|", page, re.MULTILINE)}

    assert [row for row in map(json.loads, TABLE.read_text().splitlines()) if verdict(row) not in accepted] == []


@pytest.mark.parametrize(
    ("pattern", "text"), [("(?P<n>a)(?P=n)", "aa"), ("[[]", "["), (r"[^[\]]+", "a"), ("[]a-]{,3}", "]-"), ("a{b}", "a{b}")]
)
def test_python_syntax_that_java_rejects_keeps_working(pattern, text):
    assert compile_pattern(pattern).fullmatch(text)


@pytest.mark.parametrize(
    "pattern",
    [
        "[a",
        "[a-",
        "[z-a]",
        "(",
        ")",
        "\\",
        r"\G",
        r"\p{InGreek}",
        r"\x{110000}",
        "a{99999999999}",
        "[" * (CLASS_DEPTH_MAX + 1),
        r"\pL" * 200,
    ],
    ids=lambda pattern: pattern[:15],
)
def test_invalid_or_unsupported_pattern_is_rejected(pattern):
    with pytest.raises(re.error):
        compile_pattern(pattern)


def test_unicode_words_are_optional():
    assert [bool(compile_pattern(r"(?i)\wÜ", flags).fullmatch("äü")) for flags in ("", UNICODE_WORDS)] == [False, True]


def test_subscription_is_also_valid_for_the_coordinator():
    assert compile_subscription(r"^(?<n>\p{Lower}+).*$").pattern == "^(?P<n>[a-z]+).*$"


def test_settings_accept_java_syntax():
    assert [bool(expressions("[a-z&&[^o]]+")[0].fullmatch(name)) for name in ("abc", "boo")] == [True, False]
    assert PrincipalMapping(r"RULE:CN=(?<n>\p{Alpha}+)/${n}/").name_of("CN=ada") == "ada"
