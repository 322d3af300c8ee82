"""`odradek quorum ...`: the quorum of one node, the one that a broker of a larger cluster describes, and who may vote."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import ZERO_UUID, Uuid, uuid_to_text
from odradek.cli.main import main
from odradek.cli.problems import ExitCode
from odradek.protocol.message import Message
from odradek.protocol.messages.add_raft_voter import AddRaftVoterRequest, AddRaftVoterResponse
from odradek.protocol.messages.describe_quorum import (
    DescribeQuorumRequest,
    DescribeQuorumResponse,
    DescribeQuorumResponsePartitionData,
    DescribeQuorumResponseTopicData,
    Listener,
    Node,
    ReplicaState,
)
from odradek.protocol.messages.metadata import MetadataRequest, MetadataResponse, MetadataResponseBroker
from odradek.protocol.messages.remove_raft_voter import RemoveRaftVoterRequest, RemoveRaftVoterResponse
from tests.cli.conftest import Shell
from tests.client.scripted_broker import NODE_ID, ScriptedBroker

NOW_MS = 1_767_225_600_000


def directory(node_id: int) -> Uuid:
    return Uuid(bytes([node_id] * 16))


def state(node_id: int, *, lag: int = 0, silent_ms: int = 0) -> ReplicaState:
    return ReplicaState(node_id, directory(node_id), 90 - lag, NOW_MS - silent_ms, NOW_MS - silent_ms)


class Quorum:
    """A broker that knows a quorum of three, which node 4 follows; it keeps the requests that change the voters."""

    def __init__(self) -> None:
        self.voters = [state(1), state(2, lag=3, silent_ms=250), state(3, lag=80, silent_ms=61_000)]
        self.changes: list[Message] = []
        self.code = ErrorCode.NONE
        self.port = 0

    def respond(self, request: Message, version: int) -> Message | None:
        match request:
            case MetadataRequest():
                return MetadataResponse(brokers=[MetadataResponseBroker(NODE_ID, "127.0.0.1", self.port)], controller_id=NODE_ID)
            case DescribeQuorumRequest():
                partition = DescribeQuorumResponsePartitionData(
                    leader_id=1, leader_epoch=5, high_watermark=88, current_voters=self.voters, observers=[state(4)]
                )
                nodes = [Node(one.replica_id, [Listener("QUORUM", f"kafka-{one.replica_id}", 9093)]) for one in self.voters]
                return DescribeQuorumResponse(topics=[DescribeQuorumResponseTopicData("__cluster_metadata", [partition])], nodes=nodes)
            case AddRaftVoterRequest():
                self.changes.append(request)
                return AddRaftVoterResponse(error_code=self.code)
            case RemoveRaftVoterRequest():
                self.changes.append(request)
                return RemoveRaftVoterResponse(error_code=self.code)
        return None


@contextmanager
def serving(quorum: Quorum) -> Iterator[None]:
    """The broker runs in a thread of its own, because a command has a loop of its own."""
    is_up, stop, loop = threading.Event(), asyncio.Event(), asyncio.new_event_loop()

    async def serve() -> None:
        async with ScriptedBroker(quorum.respond) as broker:
            quorum.port = broker.port
            is_up.set()
            await stop.wait()

    thread = threading.Thread(target=loop.run_until_complete, args=(serve(),))
    thread.start()
    assert is_up.wait(20)
    try:
        yield
    finally:
        loop.call_soon_threadsafe(stop.set)
        thread.join()
        loop.close()


@pytest.fixture
def quorum() -> Iterator[Quorum]:
    quorum = Quorum()
    with serving(quorum):
        yield quorum


@pytest.fixture
def cluster(quorum: Quorum, capsys: pytest.CaptureFixture[str]) -> Shell:
    return Shell(quorum.port, capsys)


def test_single_node_is_a_quorum_of_its_own(shell: Shell) -> None:
    (described,) = shell("quorum", "describe", "-o", "json").rows
    removed = shell("quorum", "remove-voter", "1", "--yes")

    assert described["leader"] == 1
    assert (removed.code, removed.err.splitlines()[0]) == (ExitCode.REFUSED, "error: node 1 is the only voter")


def test_quorum_is_described_with_roles_and_lag(cluster: Shell) -> None:
    result = cluster("quorum", "describe")

    assert result.out.splitlines()[0] == "led by node 1   epoch 5   high watermark 88   voters 3, majority 2"
    assert result.table[2:] == [
        ["1", "leader", "kafka-1:9093", "90", "0", "-", uuid_to_text(directory(1))],
        ["2", "follower", "kafka-2:9093", "87", "3", "250", "ms", "ago", uuid_to_text(directory(2))],
        ["3", "follower", "kafka-3:9093", "10", "80", "1", "min", "1", "s", "ago", uuid_to_text(directory(3))],
        ["4", "observer", "-", "90", "0", "0", "ms", "ago", uuid_to_text(directory(4))],
    ]


def test_observer_gets_a_vote_with_the_directory_that_the_quorum_knows(cluster: Shell, quorum: Quorum) -> None:
    planned = cluster("quorum", "add-voter", "4", "kafka-4:9093", "--dry-run")
    assert (planned.code, quorum.changes) == (ExitCode.DONE, [])

    done = cluster("quorum", "add-voter", "4", "kafka-4:9093", "--yes")

    assert done.table[1:] == [["4", "votes", "4"]]
    assert done.err == "4 voters are no safer than 3: an odd number is better\n"
    (request,) = quorum.changes
    assert isinstance(request, AddRaftVoterRequest)
    (listener,) = request.listeners
    assert (request.voter_id, request.voter_directory_id, request.cluster_id) == (4, directory(4), None)
    assert (listener.name, listener.host, listener.port) == ("QUORUM", "kafka-4", 9093)


def test_vote_is_taken_away(cluster: Shell, quorum: Quorum) -> None:
    assert cluster("quorum", "remove-voter", "3", "--dry-run").table[1:] == [["3", "would", "not", "vote", "2"]]
    assert quorum.changes == []

    assert cluster("quorum", "remove-voter", "3", "--yes").code == ExitCode.DONE

    (request,) = quorum.changes
    assert isinstance(request, RemoveRaftVoterRequest)
    assert (request.voter_id, request.voter_directory_id) == (3, directory(3))


def test_who_loses_its_vote_and_still_runs_is_named(cluster: Shell, quorum: Quorum) -> None:
    """It would have a vote again a moment later, where it joins by itself."""
    quorum.voters.append(state(5))
    running, gone = (cluster("quorum", "remove-voter", node, "--yes").err for node in ("2", "3"))

    assert "node 2 is still running and may become a voter again: stop it to prevent that" in running
    assert "still running" not in gone


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        (["add-voter", "2", "kafka-2:9093"], "node 2 is already a voter"),
        (["add-voter", "9", "kafka-9:9093"], "the quorum does not know node 9"),
        (["remove-voter", "2"], "the quorum would lose its majority without node 2"),
        (["remove-voter", "4"], "node 4 is not a voter; the voters are 1, 2, 3"),
    ],
)
def test_change_that_makes_no_sense_is_refused_before_it_is_asked_for(
    cluster: Shell, quorum: Quorum, words: list[str], complaint: str
) -> None:
    result = cluster("quorum", *words, "--yes")

    assert (result.code, quorum.changes) == (ExitCode.REFUSED, [])
    assert complaint in result.err


def test_refusal_of_the_controller_is_shown(cluster: Shell, quorum: Quorum) -> None:
    quorum.code = ErrorCode.REQUEST_TIMED_OUT

    result = cluster("quorum", "remove-voter", "3", "--yes")

    assert result.code == ExitCode.REFUSED
    assert result.err.startswith("error: cannot remove node 3 from the voters: ")
    assert "[REQUEST_TIMED_OUT 7]\n  help: the change may still complete" in result.err


@pytest.mark.parametrize("words", [["remove-voter", "3"], ["add-voter", "4", "kafka-4:9093"]])
def test_fixed_voters_are_explained(cluster: Shell, quorum: Quorum, words: list[str]) -> None:
    """Voters of `controller.quorum.voters` have no directory ids, and kraft.version is 0."""
    for voter in quorum.voters:
        voter.replica_directory_id = ZERO_UUID

    result = cluster("quorum", *words, "--yes")

    assert (result.code, quorum.changes) == (ExitCode.REFUSED, [])
    assert result.err.startswith("error: the voters of this cluster are fixed by controller.quorum.voters\n  help: ")


def kafka_metadata_quorum(quorum: Quorum, *words: str) -> int:
    return main(["kafka-metadata-quorum", "--bootstrap-server", f"127.0.0.1:{quorum.port}", *words])


def test_kafkas_script_has_a_controller_vote_that_its_own_files_describe(
    quorum: Quorum, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    """What it prints was taken from Apache Kafka's tool, with two of its controllers."""
    properties = tmp_path / "server.properties"
    properties.write_text(
        "node.id=4\nprocess.roles=controller\nlisteners=QUORUM://kafka-4:9093\ncontroller.listener.names=QUORUM\n"
        f"listener.security.protocol.map=QUORUM:PLAINTEXT\ncontroller.quorum.bootstrap.servers=kafka-1:9093\nlog.dirs={tmp_path}/data\n"
    )
    cluster_id = uuid_to_text(directory(9))
    assert main(["kafka-storage", "format", "--no-initial-controllers", "-t", cluster_id, "-c", str(properties)]) == 0
    capsys.readouterr()
    words = ["--command-config", str(properties), "add-controller"]

    assert kafka_metadata_quorum(quorum, *words, "--dry-run") == 0
    planned = capsys.readouterr()
    assert quorum.changes == []
    assert kafka_metadata_quorum(quorum, *words) == 0

    (request,) = quorum.changes
    assert isinstance(request, AddRaftVoterRequest)
    told = f"controller 4 with directory id {uuid_to_text(request.voter_directory_id)} and endpoints: QUORUM://kafka-4:9093\n"
    assert (planned.out, planned.err) == (f"DRY RUN of adding {told}", "")
    assert capsys.readouterr().out == f"Added {told}"
    assert [(one.name, one.host, one.port) for one in request.listeners] == [("QUORUM", "kafka-4", 9093)]


def test_kafkas_script_takes_the_vote_of_a_controller_away(quorum: Quorum, capsys: pytest.CaptureFixture[str]) -> None:
    which = ["remove-controller", "--controller-id", "3", "--controller-directory-id", uuid_to_text(directory(3))]

    assert kafka_metadata_quorum(quorum, *which, "--dry-run") == 0
    assert quorum.changes == []
    assert kafka_metadata_quorum(quorum, *which) == 0
    quorum.code = ErrorCode.VOTER_NOT_FOUND
    assert kafka_metadata_quorum(quorum, *which) == 1

    told = f" KRaft controller 3 with directory id {uuid_to_text(directory(3))}\n"
    printed = capsys.readouterr()
    assert printed.out == f"DRY RUN of removing{told}Removed{told}"
    assert printed.err.startswith("org.apache.kafka.common.errors.VoterNotFoundException: ")


@pytest.mark.parametrize(
    ("words", "sentence"),
    [
        ("", "too few arguments"),
        ("begin", "invalid choice: 'begin' (choose from 'describe', 'add-controller', 'remove-controller')"),
        ("add-controller", "You must supply the configuration file of the controller you are adding when using add-controller."),
        ("--command-config FILE add-controller", "process.roles did not contain 'controller' in configuration file."),
        ("remove-controller -i 3", "argument --controller-directory-id/-d is required"),
        ("remove-controller -i 3 -d x", "Failed to parse --controller-directory-id: "),
    ],
)
def test_mistakes_in_changes_of_kafkas_script_are_told(
    quorum: Quorum, capsys: pytest.CaptureFixture[str], tmp_path: Path, words: str, sentence: str
) -> None:
    (tmp_path / "client.properties").write_text("node.id=4\nprocess.roles=broker\n")

    assert kafka_metadata_quorum(quorum, *words.replace("FILE", str(tmp_path / "client.properties")).split()) == 1
    assert capsys.readouterr().err.startswith(sentence)
    assert quorum.changes == []
