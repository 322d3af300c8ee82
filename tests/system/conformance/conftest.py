"""Connects a scenario with its target and its client.

A test with the argument `target` runs against Odradek, and against Apache Kafka where Java is installed: a sample in a whole run, and all
with `--target apache-kafka`. A test with `client_name` parametrizes it. Every scenario must pass against both targets.
"""

import re
from collections.abc import Callable, Iterator
from typing import Final, NoReturn

import pytest

from tests.support import reference_kafka, tool_server
from tests.support.tool_server import ToolServer
from tests.system.conformance.clients.client import Client, Codec
from tests.system.conformance.clients.registry import STEWARD, THIRD_PARTY_CLIENTS
from tests.system.conformance.eventually import assert_eventually
from tests.system.conformance.nodes import APACHE_KAFKA, TARGETS, Node, Nodes

_OPTION_TARGET: Final = "--target"
_OPTION_RECORD: Final = "--record-reference"


# What Apache Kafka does stays the same from one run to the next: there it is the scenario that is tested.
_USUALLY: Final = {APACHE_KAFKA: pytest.param(APACHE_KAFKA, marks=pytest.mark.slow)}


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("conformance")
    group.addoption(_OPTION_TARGET, choices=TARGETS, help="test only this target")
    group.addoption(_OPTION_RECORD, action="store_true", help="write down what Apache Kafka answers as the expected outcomes")


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "target" not in metafunc.fixturenames:
        return
    wanted = metafunc.config.getoption(_OPTION_TARGET, default=None)
    # A module whose scenarios cost much against Apache Kafka has them run there only when somebody asks for it.
    usual = getattr(metafunc.module, "USUAL_TARGETS", TARGETS)
    metafunc.parametrize("target", [wanted] if wanted else [_USUALLY.get(target, target) for target in usual], scope="session")


@pytest.fixture
def absent() -> Callable[[str], NoReturn]:
    """Ends a scenario whose client is not on this machine."""
    return pytest.skip


@pytest.fixture(scope="package")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    """They stop with this package, because idle Apache Kafka nodes would take over half a core from all later tests."""
    nodes = Nodes(tmp_path_factory.mktemp("nodes"))
    yield nodes
    nodes.stop_all()


@pytest.fixture(scope="session")
def java() -> Callable[[], ToolServer]:
    """The JVM for tools and consumers, started when a scenario first asks for it."""
    return tool_server.shared


@pytest.fixture
def start_node(nodes: Nodes, target: str) -> Callable[[str], Node]:
    """A node of the target, in the flavour that is asked for."""
    reason = reference_kafka.missing_reason() if target == APACHE_KAFKA else None
    if reason:
        pytest.skip(reason)
    return lambda flavour: nodes.running(target, flavour)


@pytest.fixture
def node(start_node: Callable[[str], Node]) -> Node:
    return start_node("plain")


@pytest.fixture
def connect() -> Iterator[Callable[[str, Node], Client]]:
    """Connects a third-party client by name; every connection ends with the scenario."""
    connected: list[Client] = []

    def connect(name: str, node: Node) -> Client:
        reason = THIRD_PARTY_CLIENTS[name].missing_reason()
        if reason:
            pytest.skip(reason)
        client = THIRD_PARTY_CLIENTS[name].connect(node.bootstrap)
        connected.append(client)
        return client

    yield connect
    for client in connected:
        client.close()


@pytest.fixture
def client(client_name: str, node: Node, connect: Callable[[str, Node], Client]) -> Client:
    return connect(client_name, node)


@pytest.fixture
def steward(node: Node, connect: Callable[[str, Node], Client]) -> Client:
    """The client that prepares and checks what the client under test cannot."""
    return connect(STEWARD, node)


@pytest.fixture
def topic(request: pytest.FixtureRequest) -> str:
    """A name that no other scenario of the session uses."""
    return re.sub(r"[^a-zA-Z0-9._-]+", "-", request.node.name.removeprefix("test_"))[:200]


@pytest.fixture
def made_topic(topic: str, steward: Client) -> str:
    """A topic of one partition."""
    steward.create_topic(topic, partition_count=1)
    assert_eventually(lambda: topic in steward.topic_names(), True)
    return topic


def pytest_make_parametrize_id(val: object) -> str | None:
    return val.value if isinstance(val, Codec) else None


@pytest.fixture(scope="session")
def record_reference(pytestconfig: pytest.Config) -> bool:
    """Whether what Apache Kafka answers is written down as the expected outcome."""
    return bool(pytestconfig.getoption(_OPTION_RECORD, default=False))
