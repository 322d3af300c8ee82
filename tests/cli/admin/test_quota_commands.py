"""`odradek quota ...`: whose, how much, and what that is called."""

from __future__ import annotations

import pytest

from odradek.cli.main import main
from odradek.cli.problems import ExitCode
from odradek.security.quota_sentences import quota_sentence
from tests.cli.conftest import Shell


def test_quotas_are_set_listed_and_removed(shell: Shell) -> None:
    reporting = ("--user", "alice", "--client-id", "reporting")
    fetches, produces = "client reporting of user alice may fetch 10 MB/s.", "client reporting of user alice may produce 1.5 MiB/s."
    row = {"user": "alice", "client_id": "reporting", "ip": None, "quota": "consumer_byte_rate", "value": 10_000_000.0}

    assert shell("quota", "set", *reporting, "--fetch", "10MB", "--dry-run").out == f"would set: {fetches}\n"
    assert shell("quota", "list").out == ""
    assert shell("quota", "set", *reporting, "--fetch", "10MB", "--produce", "1.5MiB", "--yes").out == f"set: {fetches}\nset: {produces}\n"
    assert shell("quota", "set", "--user", "*", "--processor", "50%", "--yes").out == "set: any other user may use 50% of a CPU core.\n"
    assert shell("quota", "list", "--user", "alice").out == f"{fetches}\n{produces}\n"
    assert shell("quota", "remove", *reporting, "--produce", "--yes").out == f"removed: {produces}\n"
    assert shell("quota", "list", "--client-id", "reporting", "-o", "json").rows == [row]
    # What stands for this client of the user is not the user's own.
    assert shell("quota", "remove", "--user", "alice", "--yes").err == "none: no quota matches\n"
    assert shell("quota", "remove", *reporting, "--yes", "-o", "json").rows == [row | {"result": "removed"}]
    assert shell("quota", "remove", "--user", "*", "--yes").code == ExitCode.DONE
    assert shell("quota", "list").err == "none: no quota matches\n"


@pytest.mark.parametrize(
    ("whom", "quota", "value", "sentence"),
    [
        ({"user": "alice"}, "producer_byte_rate", 1_048_576.0, "user alice may produce 1 MiB/s."),
        ({"client-id": None, "user": "a b"}, "consumer_byte_rate", 999.0, 'any other client of user "a b" may fetch 999 bytes/s.'),
        ({"ip": None}, "connection_creation_rate", 20.0, "any other address may open 20 connections/s."),
        ({"user": None}, "controller_mutation_rate", 0.5, "any other user may create and delete 0.5 partitions/s."),
        ({"ip": "10.0.0.7"}, "of_tomorrow", 7.0, "address 10.0.0.7 has of_tomorrow=7."),
    ],
)
def test_sentence_says_who_may_do_how_much(whom: dict[str, str | None], quota: str, value: float, sentence: str) -> None:
    assert quota_sentence(whom, quota, value) == sentence


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        ("set --user a", "no quota specified; use --produce, --fetch or another quota option"),
        ("set --fetch 1MB", "specify --user, --client-id or --ip"),
        ("set --user a --ip 10.0.0.7 --fetch 1MB", "a quota applies either to an IP address or to users and clients"),
        ("set --user a --fetch much", "'much' is not a valid rate; use 50MB"),
        ("set --user a --processor 0", "'0' is not a positive number"),
        ("set --user= --fetch 1MB", "--user is empty"),
        ("remove", "specify --user, --client-id or --ip"),
    ],
)
def test_command_is_refused_before_it_asks_the_cluster_when_it_means_nothing(
    words: str, complaint: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["quota", *words.split(), "--dry-run", "-b", "127.0.0.1:1"]) == ExitCode.WRONG_USAGE
    assert complaint in capsys.readouterr().err


def test_refusal_of_the_cluster_is_shown_when_a_quota_is_not_for_its_bearer(shell: Shell) -> None:
    result = shell("quota", "set", "--user", "alice", "--connections", "5", "--yes")

    assert (result.code, result.out) == (ExitCode.REFUSED, "")
    assert "connection_creation_rate" in result.err
