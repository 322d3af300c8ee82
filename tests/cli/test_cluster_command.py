"""The common part of commands that talk to a cluster: unreachable, too slow, watched, wrong options, help and its examples."""

from __future__ import annotations

import argparse
import io
import shlex
import signal
import socket
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.cli.commands import COMMANDS
from odradek.cli.common.cluster_command import Report, look
from odradek.cli.entry import Entry
from odradek.cli.main import argument_parser, main
from odradek.cli.problems import ExitCode
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import OperationTimedOut
from tests.cli.conftest import Shell
from tests.support.cluster_work import ClusterWork

HELP_LINES_MAX = 40


def verbs_of(name: str, entry: Entry) -> dict[str, Entry]:
    if not entry.verbs:
        return {name: entry}
    return {full: found for verb, inner in entry.verbs.items() for full, found in verbs_of(f"{name} {verb}", inner).items()}


NOUNS = ("broker", "cluster", "group", "quorum", "topic", "transaction")
VERBS = {name: entry for noun in NOUNS for name, entry in verbs_of(noun, COMMANDS[noun]).items()}
# These commands work on the files of a stopped node.
del VERBS["cluster rebuild"], VERBS["cluster fork"]
# These work on a security folder, in `test_secret_rotation`.
VERBS = {name: entry for name, entry in VERBS.items() if not name.startswith("cluster secret")}


@pytest.fixture
def deaf_port() -> Iterator[int]:
    """A port that accepts connections and never responds."""
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        yield listener.getsockname()[1]


def test_unreachable_cluster_is_reported_with_reason_and_help(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["group", "list", "-b", "127.0.0.1:1"]) == ExitCode.REFUSED

    assert capsys.readouterr().err == (
        "error: cannot reach 127.0.0.1:1: connection refused\n"
        "  help: is a broker running there? use -b for another address, or `odradek up` to start one\n"
    )


def test_broker_that_does_not_respond_in_time_exits_with_124(deaf_port: int, capsys: pytest.CaptureFixture[str]) -> None:
    code = main(["transaction", "list", "-b", f"127.0.0.1:{deaf_port}", "--timeout", "200ms"])

    assert code == 124
    err = capsys.readouterr().err
    assert err.startswith("error: no broker was reached within 0.2 s")
    assert err.endswith("  help: increase --timeout\n")


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        (["-b", "localhost:port"], "--bootstrap: 'localhost:port'"),
        (["--timeout", "soon"], "'soon' is not a duration"),
        (["-o", "xml"], "invalid choice: 'xml'"),
        (["--watch", "often"], "'often' is not a duration"),
    ],
)
def test_wrong_option_is_named(words: list[str], complaint: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["group", "list", *words]) == ExitCode.WRONG_USAGE
    assert complaint in capsys.readouterr().err


@pytest.mark.parametrize("option", ["-b", "--bootstrap", "--bootstrap-server"])
@pytest.mark.parametrize("name", VERBS)
def test_bootstrap_server_is_accepted_as_in_kafkas_tools(name: str, option: str) -> None:
    required = {
        "broker cordon": "4",
        "broker uncordon": "4",
        "broker replace": "4 5",
        "broker drain": "4",
        "broker remove": "4",
        "group reset-offsets": "g --to-latest",
        "group delete-offsets": "g --topic t",
        "quorum add-voter": "4 host:9093",
        "quorum remove-voter": "4",
        "topic create": "t",
        "topic alter": "t",
        "topic compact": "t",
        "topic grow": "t 2",
        "topic copy": "t u",
        "topic truncate": "t",
        "topic delete": "t",
        "topic export": "t --to t.parquet",
        "transaction describe-producers": "--topic t --partition 0",
        "transaction abort": "--topic t --partition 0",
    }

    options = argument_parser().parse_args([*name.split(), *required.get(name, "").split(), option, "[::1]:9093"])

    assert options.bootstrap == "[::1]:9093"


def test_unknown_broker_is_refused_at_once(shell: Shell, prepared: ClusterWork) -> None:
    for words in (["find-hanging"], ["find-hanging", "--topic", "orders"], ["describe-producers", "--topic", "orders", "--partition", "0"]):
        result = shell("transaction", *words, "--broker-id", "7")
        assert (result.code, result.out, result.err) == (ExitCode.REFUSED, "", "error: broker 7 is not available; live brokers: 1\n")


@pytest.mark.parametrize(
    ("words", "none"),
    [
        ("group list --state Dead", "no group matches"),
        ("group members readers", "no members in readers"),
        ("transaction list --state Dead", "no transactional id matches"),
        ("transaction find-hanging --topic nothing", "no hanging transactions in topic nothing"),
        ("transaction describe-producers --topic nothing --partition 0", "no idempotent producer has written to nothing-0 recently"),
    ],
)
def test_empty_result_has_a_note_for_people_only(shell: Shell, prepared: ClusterWork, words: str, none: str) -> None:
    prepared.commit("readers", "orders", {0: 1})

    result, for_programs = shell(*words.split()), shell(*words.split(), "-o", "json")

    assert (result.code, len(result.table), result.err) == (ExitCode.DONE, 1, f"none: {none}\n")
    assert (for_programs.code, for_programs.out, for_programs.err) == (ExitCode.DONE, "", "")


def test_watched_report_repeats_until_an_interrupt(shell: Shell, monkeypatch: pytest.MonkeyPatch, work: ClusterWork) -> None:
    pauses: list[float] = []

    async def sleep(pause_s: float) -> None:
        pauses.append(pause_s)
        if len(pauses) == 3:
            raise KeyboardInterrupt

    monkeypatch.setattr("odradek.cli.common.cluster_command.sleep", sleep)

    result = shell("transaction", "list", "--watch", "500ms")

    assert result.code == ExitCode.INTERRUPTED
    assert pauses == [0.5, 0.5, 0.5]
    assert result.out.count("transactional_id") == 3


def test_watching_continues_while_the_cluster_is_unreachable(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    outcomes: list[Report | OperationTimedOut] = [Report(["before"]), OperationTimedOut("not done within 5 s"), Report(["after"])]

    async def report(admin: AdminClient) -> Report:
        outcome = outcomes.pop(0)
        if isinstance(outcome, OperationTimedOut):
            raise outcome
        return outcome

    def run(options: argparse.Namespace) -> int:
        return look(options, report)

    async def sleep(pause_s: float) -> None:
        if not outcomes:
            raise KeyboardInterrupt

    monkeypatch.setattr("odradek.cli.common.cluster_command.sleep", sleep)
    monkeypatch.setattr("odradek.cli.transaction.list.run", run)

    result = shell("transaction", "list", "--watch")

    assert (result.code, result.out, result.err) == (ExitCode.INTERRUPTED, "before\nafter\n", "error: not done within 5 s\n")


def test_first_report_that_fails_ends_the_watching(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["group", "list", "--watch", "-b", "127.0.0.1:1"]) == ExitCode.REFUSED
    assert "cannot reach 127.0.0.1:1" in capsys.readouterr().err


def test_question_can_be_interrupted(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    inputs: list[str] = []

    class Terminal:
        def isatty(self) -> bool:
            return True

        def readline(self) -> str:
            signal.raise_signal(signal.SIGINT)
            inputs.append("y\n")
            return inputs[0]

    monkeypatch.setattr("sys.stdin", Terminal())
    before = signal.getsignal(signal.SIGINT)

    result = shell("group", "delete", "anything")

    assert (result.code, inputs) == (ExitCode.INTERRUPTED, [])
    assert signal.getsignal(signal.SIGINT) is before


def test_screen_is_cleared_between_reports_on_a_terminal_only(monkeypatch: pytest.MonkeyPatch, shell: Shell) -> None:
    class Screen(io.StringIO):
        def isatty(self) -> bool:
            return True

    async def stop(pause_s: float) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("odradek.cli.common.cluster_command.sleep", stop)
    assert not shell("transaction", "list", "--watch").out.startswith("\x1b")
    screen = Screen()
    monkeypatch.setattr("sys.stdout", screen)
    shell("transaction", "list", "--watch")
    assert screen.getvalue().startswith("\x1b[2J")


@pytest.mark.parametrize("name", VERBS)
def test_help_fits_on_a_screen_and_ends_with_two_examples(
    name: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "100")
    assert main([*name.split(), "--help"]) == ExitCode.DONE

    lines = capsys.readouterr().out.rstrip().splitlines()
    assert len(lines) <= HELP_LINES_MAX
    assert lines[-3] == "examples:"
    assert all(line.startswith(f"  odradek {name} ") for line in lines[-2:])


@pytest.fixture(scope="module")
def prepared(work: ClusterWork) -> ClusterWork:
    """What the examples name: `orders`, whose first record is in a transaction that hangs; `readers` and `copier` come with each test."""
    work.create_topic("orders", 1)
    work.create_topic("nothing", 1)
    hour_ago_ms = time.time_ns() // 1_000_000 - 3_600_000
    assert work.write_in_transaction("nobody", (4711, 0), "orders", 0, timestamp_ms=hour_ago_ms) == ErrorCode.NONE
    work.write("orders", 0, 5)
    return work


# These need further nodes: `test_elasticity_commands` runs the examples of cordon, uncordon, drain and replace, and
# `test_quorum_commands` and `test_brokers_come_and_go` run the other commands.
# Compaction waits for the log cleaner. `test_examples` has those that would leave other topics to the tests here.
_ELSEWHERE = ("-voter", " drain", "cordon", " replace", " remove", " compact", " grow", " copy", " truncate")
EXAMPLES = {name: entry for name, entry in VERBS.items() if not name.endswith(_ELSEWHERE)}


@pytest.mark.parametrize(("name", "entry"), EXAMPLES.items(), ids=list(EXAMPLES))
def test_examples_in_the_help_run(
    name: str, entry: Entry, shell: Shell, prepared: ClusterWork, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if name == "topic export":
        pytest.importorskip("pyarrow")

    async def interrupt(pause_s: float) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("odradek.cli.common.cluster_command.sleep", interrupt)
    # Some write files.
    monkeypatch.chdir(tmp_path)
    prepared.commit("readers", "orders", {0: 1})
    producer = prepared.begin("copier")
    prepared.add_partitions("copier", producer, "orders", [0])

    for example in entry.examples:
        words = shlex.split(example)
        assert example.startswith(f"odradek {name}")
        result = shell(*words[1:])
        assert result.code == (ExitCode.INTERRUPTED if "--watch" in words else ExitCode.DONE), example
        if name == "topic alter" and "--partitions" in words:
            assert result.err.startswith("warning: new records of a key may go to a different partition"), example
        else:
            assert result.err == "" or result.err.startswith("none: "), example
