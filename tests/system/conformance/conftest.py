"""How a scenario meets its target and its client, and how the ledger classifies the outcome.

A test that asks for `target` runs against Odradek, and against Apache Kafka where Java is: a sample in a whole run, and all with
`--target apache-kafka`. A test that asks for `client_name`
names the clients by parametrisation. Outcomes against Odradek go through the ledger (see ledger.py); against Apache Kafka every scenario
must pass, because a scenario that Kafka itself fails says nothing about anyone else.
"""

import os
import re
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass, field
from typing import Final, NoReturn

import pytest

from tests.sampling import has_whole_files
from tests.support import reference_kafka, tool_server
from tests.support.tool_server import ToolServer
from tests.system.conformance import ledger
from tests.system.conformance.clients.client import Client, Codec
from tests.system.conformance.clients.registry import STEWARD, THIRD_PARTY_CLIENTS
from tests.system.conformance.eventually import assert_eventually
from tests.system.conformance.nodes import APACHE_KAFKA, ODRADEK, TARGETS, Node, Nodes

_OPTION_TARGET: Final = "--target"
_OPTION_LIST: Final = "--list-passing"
_OPTION_RECORD: Final = "--record-reference"


@dataclass(slots=True)
class Verdicts:
    """What this session learnt about the ledger."""

    listed: frozenset[str]
    may_extend: bool
    newly_passing: set[str] = field(default_factory=set)


# What Apache Kafka does stays the same from one run to the next: there it is the scenario that is tested.
_USUALLY: Final = {APACHE_KAFKA: pytest.param(APACHE_KAFKA, marks=pytest.mark.sampled_files(one_in=4))}
_VERDICTS: Final = pytest.StashKey[Verdicts]()


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("conformance")
    group.addoption(_OPTION_TARGET, choices=TARGETS, help="test only this target")
    group.addoption(_OPTION_LIST, action="store_true", help="add scenarios that pass against Odradek to the ledger")
    group.addoption(_OPTION_RECORD, action="store_true", help="write down what Apache Kafka answers as the expected outcomes")


def pytest_configure(config: pytest.Config) -> None:
    config.stash[_VERDICTS] = Verdicts(listed=ledger.read_ledger(), may_extend=bool(config.getoption(_OPTION_LIST)))


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "target" not in metafunc.fixturenames:
        return
    wanted = metafunc.config.getoption(_OPTION_TARGET)
    # A module whose scenarios cost much against Apache Kafka has them run there only when somebody asks for it.
    usual = getattr(metafunc.module, "USUAL_TARGETS", TARGETS)
    metafunc.parametrize("target", [wanted] if wanted else [_USUALLY.get(target, target) for target in usual], scope="session")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not has_whole_files(config) or config.getoption(_OPTION_TARGET) == APACHE_KAFKA:
        return
    collected = [name for name in map(_odradek_scenario, items) if name is not None]
    lost = ledger.lost_scenarios(config.stash[_VERDICTS].listed, collected)
    if lost:
        raise pytest.UsageError(f"scenarios in the ledger that no longer exist: {', '.join(lost)}")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    name = _odradek_scenario(item)
    if name is None or report.skipped or (report.when != "call" and report.passed):
        return report
    verdicts = item.config.stash[_VERDICTS]
    if report.failed and name not in verdicts.listed:
        report.outcome = "skipped"
        report.wasxfail = f"a known gap, see tests/system/conformance/FINDINGS.md: {_last_line(report)}"
    elif report.passed and name not in verdicts.listed:
        verdicts.newly_passing.add(name)
        if not verdicts.may_extend:
            report.outcome = "failed"
            report.longrepr = f"{name} passes and is not in the ledger: run with {_OPTION_LIST}"
    return report


def pytest_sessionfinish(session: pytest.Session) -> None:
    verdicts = session.config.stash[_VERDICTS]
    if verdicts.may_extend and verdicts.newly_passing:
        ledger.extend_ledger(verdicts.newly_passing)


def _odradek_scenario(item: pytest.Item) -> str | None:
    if not isinstance(item, pytest.Function) or not hasattr(item, "callspec") or item.callspec.params.get("target") != ODRADEK:
        return None
    return ledger.scenario_id(item.module.__name__, item.originalname, item.callspec.id)


def _last_line(report: pytest.TestReport) -> str:
    lines = [line for line in report.longreprtext.splitlines() if line.startswith("E ")]
    return lines[0][1:].strip() if lines else report.longreprtext[-200:]


def _absent(reason: str) -> NoReturn:
    # In continuous integration a client that is not there has to be installed, not passed over.
    if os.environ.get("CI") == "true":
        pytest.fail(reason)
    pytest.skip(reason)


@pytest.fixture
def absent() -> Callable[[str], NoReturn]:
    """Ends a scenario whose client is not on this machine."""
    return _absent


@pytest.fixture(scope="session")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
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
        _absent(reason)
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
            _absent(reason)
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
    return bool(pytestconfig.getoption(_OPTION_RECORD))
