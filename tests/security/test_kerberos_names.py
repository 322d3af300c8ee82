"""`sasl.kerberos.principal.to.local.rules`. The table is what Apache Kafka 4.3.1 says (`KerberosShortNamer`); `!` is an exception."""

from __future__ import annotations

import pytest

from odradek.base.errors import Misuse
from odradek.security.kerberos_names import LocalNames

PRINCIPALS = ("Anna@EXAMPLE.COM", "anna@OTHER.ORG", "kafka/host@EXAMPLE.COM", "Anna", "a/b/c@EXAMPLE.COM")
NAMES_BY_RULE = {
    "DEFAULT": "Anna ! kafka Anna !",
    "RULE:[1:$1]": "Anna anna ! Anna !",
    "RULE:[2:$1]": "! ! kafka Anna !",
    r"RULE:[1:$1@$0](.*@OTHER\.ORG)s/@.*//": "! anna ! Anna !",
    "RULE:[2:$1-$2](kafka-.*)s/-.*//": "! ! kafka Anna !",
    "RULE:[1:$1]/L": "anna anna ! Anna !",
    "RULE:[1:$1]/U": "ANNA ANNA ! Anna !",
    "RULE:[1:$1]s/a/b/g": "Annb bnnb ! Anna !",
    "RULE:[1:$1]s/a/b/": "Annb bnna ! Anna !",
    r"RULE:[1:$1]s/(A)(n)/$2$1\$/L": "na$na anna ! Anna !",
    "RULE:[2:$1/$2]": "! ! ! Anna !",
    "RULE:[0:$0]": "! ! ! Anna !",
    "RULE:[1:$1]s/a/b/gL": "annb bnnb ! Anna !",
    "RULE:[1:$1]s/a/b/g/L": "annb bnnb ! Anna !",
    "RULE:[1:$1]s/(a)|(b)/$2/g": "Ann nn ! Anna !",
}


def name_of(names: LocalNames, principal: str) -> str:
    try:
        return names.name_of(principal) or "!"
    except Misuse:
        return "!"


@pytest.mark.parametrize("rule", NAMES_BY_RULE)
def test_rule_makes_the_names_that_kafka_makes(rule: str) -> None:
    names = LocalNames([rule], "EXAMPLE.COM")

    assert " ".join(name_of(names, principal) for principal in PRINCIPALS) == NAMES_BY_RULE[rule]


def test_first_rule_that_fits_gives_the_name() -> None:
    names = LocalNames(["RULE:[2:$1](kafka)s/.*/node/", "RULE:[2:$2]", "DEFAULT"], "EXAMPLE.COM")

    assert [names.name_of(f"{name}@EXAMPLE.COM") for name in ("kafka/a", "http/b", "anna")] == ["node", "b", "anna"]


@pytest.mark.parametrize(
    "rule",
    ["RULE:[:$1]", "rule:[1:$1]", "RULE:[1:$1]s/a/b", "RULE:[1:$1]X", "RULE:[1:$1](x", "RULE:[1:$1]([)", "RULE:[2:$3]", "RULE:[1:$]", ""],
)
def test_rule_that_cannot_be_read_is_refused(rule: str) -> None:
    with pytest.raises(Misuse):
        LocalNames(["DEFAULT", rule], "EXAMPLE.COM")


@pytest.mark.parametrize("expression", [r"\w+", r"[a-z]+\d"])
def test_character_classes_cover_only_ascii_as_in_java(expression: str) -> None:
    names = LocalNames([f"RULE:[1:$1]({expression})s/.+/admin/"], "EXAMPLE.COM")

    assert names.name_of("kafka1@EXAMPLE.COM") == "admin"
    assert names.name_of("kafka\N{ARABIC-INDIC DIGIT ONE}@EXAMPLE.COM") is None
