"""The same command lines of Apache Kafka's tools against both nodes, and what they print.

`tool_scenarios/transcripts/` holds what the tools print of Apache Kafka, one file a scenario; `--record-reference` refreshes them.
Against Apache Kafka itself they have to print it again.
"""

from collections.abc import Callable
from pathlib import Path
from typing import Final

import pytest

from tests.support.reference_kafka import missing_reason
from tests.support.tool_server import ToolServer
from tests.system.conformance.clients.client import Client
from tests.system.conformance.nodes import APACHE_KAFKA, COORDINATING, Node
from tests.system.conformance.tool_scenarios import groups, transactions
from tests.system.conformance.tool_scenarios.scenario import SCENARIOS, Scenario
from tests.system.conformance.tool_scenarios.transcript import ToolTranscript

_TRANSCRIPTS: Final = Path(__file__).parents[1] / "tool_scenarios" / "transcripts"

# Importing a collection registers its scenarios.
COLLECTIONS: Final = (groups, transactions)


@pytest.fixture
def node(start_node: Callable[[str], Node]) -> Node:
    return start_node(COORDINATING)


@pytest.fixture
def server(java: Callable[[], ToolServer], absent: Callable[[str], None]) -> ToolServer:
    reason = missing_reason()
    if reason:
        absent(reason)
    return java()


@pytest.mark.parametrize("scenario_name", list(SCENARIOS))
def test_tools_say_what_they_say_of_kafka(
    scenario_name: str, node: Node, server: ToolServer, steward: Client, target: str, record_reference: bool, tmp_path: Path
) -> None:
    tools = ToolTranscript(server, node.bootstrap, scenario_name.replace("_", "-"))
    SCENARIOS[scenario_name](Scenario(tools=tools, server=server, steward=steward, directory=tmp_path))

    reported = "\n".join(tools.lines) + "\n"
    file = _TRANSCRIPTS / f"{scenario_name}.txt"
    if record_reference and target == APACHE_KAFKA:
        file.write_text(reported)
    assert reported == file.read_text()
