"""docs/consumer-groups.md and docs/transactions.md: programs and commands run, files, settings and errors exist, no error is left out."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.config.broker import group_settings as broker_group_settings
from odradek.config.broker import transaction_settings as broker_transaction_settings
from tests.coordinator.group.classic import test_group_refusals
from tests.coordinator.group.consumer import test_consumer_refusals
from tests.coordinator.group.offsets import test_offset_refusals
from tests.coordinator.transaction import test_transaction_refusals
from tests.docs.guide_text import guide_and_reference
from tests.support.odradek_node import OdradekNode

PROJECT: Final = Path(__file__).resolve().parents[2]
DOCS: Final = PROJECT / "docs"
GROUPS, TRANSACTIONS = "consumer-groups.md", "transactions.md"
ERROR_HEADINGS: Final = {GROUPS: "Consumer groups", TRANSACTIONS: "Transactions"}
SECONDS_MAX: Final = 60
ADDRESS: Final = "127.0.0.1:9092"
PRINTED: Final = {
    GROUPS: [f"order {number}" for number in range(6)],
    TRANSACTIONS: [f"bill of order {number}" for number in range(3)],
}
_BLOCK: Final = re.compile(r"```(python|sh)\n(.*?)```", re.DOTALL)


def text_of(page: str) -> str:
    return (DOCS / page).read_text(encoding="utf-8")


@pytest.fixture
def node(tmp_path: Path) -> Iterator[OdradekNode]:
    node = OdradekNode(tmp_path, {"group.initial.rebalance.delay.ms": "0", "group.consumer.heartbeat.interval.ms": "500"})
    node.start()
    yield node
    node.stop()


def run(words: list[str]) -> subprocess.CompletedProcess[str]:
    environment = os.environ | {"PYTHONPATH": str(PROJECT / "src")}
    return subprocess.run(words, capture_output=True, text=True, check=False, timeout=SECONDS_MAX, env=environment)


@pytest.mark.parametrize("page", [GROUPS, TRANSACTIONS])
def test_programs_and_commands_of_the_page_run(page: str, node: OdradekNode) -> None:
    pytest.importorskip("confluent_kafka")
    printed: list[str] = []
    for language, block in _BLOCK.findall(guide_and_reference(page)):
        if "from odradek.client" in block:
            # test_client_page.py runs it, after the example that writes its input.
            continue
        if language == "python":
            done = run([sys.executable, "-c", block.replace(ADDRESS, node.bootstrap)])
            assert done.returncode == 0, done.stderr
            printed += done.stdout.splitlines()
            continue
        for command in block.splitlines():
            words = shlex.split(command)
            assert words[0] == "odradek"
            done = run([sys.executable, "-m", *words, "--bootstrap", node.bootstrap])
            assert done.returncode == 0, f"{command}: {done.stderr}"

    assert sorted(printed) == PRINTED[page]


def error_section(page: str) -> str:
    """The section of the page of messages that explains this page's error codes."""
    _, section = text_of("reference/messages.md").split(f"### {ERROR_HEADINGS[page]}\n")
    return section.partition("\n#")[0]


def errors_in_table(page: str) -> set[str]:
    """The first column of a table of errors."""
    rows = re.findall(r"^\| (`[A-Z_`, ]+`) \|", error_section(page), re.MULTILINE)
    return {name for row in rows for name in re.findall(r"[A-Z_]+", row)}


@pytest.mark.parametrize(
    ("page", "modules"),
    [(GROUPS, (test_group_refusals, test_consumer_refusals, test_offset_refusals)), (TRANSACTIONS, (test_transaction_refusals,))],
)
def test_page_explains_every_error_that_a_client_can_get(page: str, modules: tuple[object, ...]) -> None:
    returned = {case.code.name for module in modules for case in module.CASES}  # type: ignore[attr-defined]

    assert returned - errors_in_table(page) == set()
    assert errors_in_table(page) <= {code.name for code in ErrorCode}


@pytest.mark.parametrize("page", [GROUPS, TRANSACTIONS])
def test_files_settings_and_links_of_the_page_exist(page: str) -> None:
    text = text_of(page) + text_of({GROUPS: "internals/groups.md", TRANSACTIONS: "internals/transactions.md"}[page]).replace("](../", "](")
    files = re.findall(r"`((?:src|tests|docs)/[\w/.]+)`", text)
    room = {GROUPS: "group", TRANSACTIONS: "transaction"}[page]
    modules = [f"src/odradek/coordinator/{room}/{name}" for name in re.findall(r"`((?!src/|tests/)[\w/]+\.py)`", text)]
    assert len(files) > 2

    assert [name for name in [*files, *modules] if not (PROJECT / name).exists()] == []
    assert [target for target in re.findall(r"\]\(([^)#]+)\)", text) if not (DOCS / target).exists()] == []


@pytest.mark.parametrize("page", [GROUPS, TRANSACTIONS])
def test_settings_of_the_broker_that_the_page_names_exist(page: str) -> None:
    known = {
        value.name
        for module in (broker_group_settings, broker_transaction_settings)
        for value in vars(module).values()
        if hasattr(value, "name")
    }
    prefixes = (
        "group.consumer.",
        "group.initial.",
        "group.min.",
        "group.max.",
        "offset.",
        "transaction.max.",
        "transaction.abort.",
        "transactional.id.",
    )
    text = guide_and_reference(page) + error_section(page)
    named = {name for name in re.findall(r"`([a-z][a-z.]+)`", text) if name.startswith(prefixes)}
    assert named

    assert named - known == set()
