"""`odradek streams check` and `rebuild`, with the program of docs/streams-changes.md."""

import asyncio
import itertools
import json
import runpy
import sys
from pathlib import Path

import pytest

from odradek.cli.streams.rebuild_steps import Rebuild
from odradek.client import NewTopic, TopicPartition, partition_of_key
from odradek.streams.assignment.partitions import PartitionCountChanged
from odradek.streams.assignment.topology_change import IncompatibleTopology
from odradek.streams.errors import PositionLost
from odradek.streams.query import LocalStore
from odradek.testing import Kafka
from tests.docs.guide_text import fenced_blocks, fragment_with, guide
from tests.streams.runtime.harness import Harness
from tests.support.polling import until
from tests.support.shell_line import run_line

PAGE = guide("streams-changes.md")
PROGRAM, COMPATIBLE_EDIT, INCOMPATIBLE_EDIT = fenced_blocks(PAGE, "python")
REBUILD = "odradek streams rebuild revenue.py --yes"
_NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def cluster():
    with Kafka() as kafka:
        yield kafka


class Revenue(Harness):
    def __init__(self, bootstrap, directory):
        super().__init__(bootstrap, f"revenue{next(_NUMBERS)}", directory)
        self.text, self.protocol, self.time_ms = PROGRAM, "classic", 1_000

    def edit(self, lines=""):
        """Replace the lines that assign the same names, and save the program."""
        replacements = {line.split()[0]: line for line in lines.splitlines()}
        self.text = "\n".join(replacements.get(line.partition(" ")[0], line) for line in self.text.splitlines())
        text = self.text.replace('{"bootstrap.servers": "127.0.0.1:9092"}', repr(self.settings({"group.protocol": self.protocol})))
        text = (
            text.replace('("revenue", ', f'("{self.name}", ').replace('"orders"', repr(self.source)).replace('"revenue"', repr(self.sink))
        )
        Path("revenue.py").write_text(text)

    def order(self, *cents, **columns):
        values = [json.dumps({"cents": amount}) for amount in cents]
        asyncio.run(self.write(values, **{"keys": ["anna"] * len(cents), "timestamps_ms": [self.time_ms] * len(cents)} | columns))

    def total(self, *cents, then=None):
        """Run the program until it has processed these orders, and return its last result."""
        count = len(asyncio.run(self.read(0)))
        self.order(*cents)

        async def run():
            async with runpy.run_path("revenue.py")["app"].start() as instance:
                await instance.wait_until_running()
                records = await self.read(count + 1)
                if then is not None:
                    await then(instance)
                return int.from_bytes(records[-1].value)

        return asyncio.run(run())

    def call(self, method, argument):
        async def run():
            async with self.admin() as admin:
                (await getattr(admin, method)(argument)).all()

        asyncio.run(run())


@pytest.fixture
def revenue(cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    deployment = Revenue(cluster.bootstrap, tmp_path / "state")
    asyncio.run(deployment.create(2, **{"retention.ms": "-1"}))
    deployment.edit()
    return deployment


def test_the_guide_checks_an_edit_and_rebuilds_the_state(revenue):
    assert revenue.total(100) == 100
    revenue.edit(COMPATIBLE_EDIT)
    command, *shown = fragment_with(PAGE, "streams check").splitlines()
    before = asyncio.run(revenue.committed())
    checked = run_line(command.removeprefix("$ "))
    assert (checked.code, checked.out.splitlines()[:2], checked.out.splitlines()[-1] in PAGE) == (0, shown, True)
    assert asyncio.run(revenue.committed()) == before
    assert revenue.total(-5, 200) == 300

    revenue.edit(INCOMPATIBLE_EDIT)
    checked = run_line("odradek streams check revenue.py -o json")
    assert (checked.code, json.loads(checked.out)["status"]) == (1, "incompatible")
    with pytest.raises(IncompatibleTopology, match=r"window size.*odradek streams rebuild"):
        revenue.total(1)
    rebuilt = run_line(fragment_with(PAGE, "streams rebuild").strip())
    assert rebuilt.code == 0, rebuilt.err
    assert run_line("odradek streams check revenue.py --strict").code == 0
    assert revenue.total(10) == 311


def test_rebuild_needs_a_flag_after_records_were_deleted(revenue):
    revenue.total(100)
    revenue.call("delete_records", {TopicPartition(revenue.source, index): -1 for index in range(2)})
    refused = run_line(REBUILD)
    assert (refused.code, "deleted the first 1 offsets" in refused.err) == (1, True)
    assert revenue.total(10) == 110
    assert run_line(f"{REBUILD} --accept-missing-input").code == 0
    assert revenue.total(1) == 11


@pytest.mark.parametrize("is_by_id", [False, True])
def test_reset_needs_the_same_flag_after_records_were_deleted(revenue, is_by_id):
    reset = f"odradek streams reset {f'{revenue.name} -b {revenue.bootstrap}' if is_by_id else 'revenue.py'} --yes"
    revenue.total(100)
    revenue.call("delete_records", {TopicPartition(revenue.source, index): -1 for index in range(2)})
    rejected = run_line(reset)
    assert (rejected.code, "deleted the first 1 offsets" in rejected.err) == (1, True)
    assert revenue.total(10) == 110
    assert run_line("odradek streams reset revenue.py --to end --dry-run").code == 0
    assert run_line(f"{reset} --accept-missing-input").code == 0
    assert {found.offset for found in asyncio.run(revenue.committed()).values()} == {0, 1}


def save_join(revenue, table):
    """Return the topic of the table, which has one row. One order has been joined with it."""
    names = f"{revenue.name}-names"
    revenue.call("create_topics", {names: NewTopic(2, settings={"retention.ms": "-1"})})
    asyncio.run(revenue.write(["1234"], names, keys=["anna"], timestamps_ms=[1]))
    lines = [
        "from odradek.streams import Streams",
        f"app = Streams({revenue.name!r}, {revenue.settings({})!r})",
        f"names = app.{table.format(repr(names))}",
        f"joined = app.stream({revenue.source!r}, value=str).left_join(names, lambda _, name: (name or '').encode())",
        f"joined.to({revenue.sink!r}, value=bytes)",
    ]
    Path("revenue.py").write_text("\n".join(lines))
    assert revenue.total(1) == int.from_bytes(b"1234")
    return names


@pytest.mark.parametrize("options", ["--to end", "--to 1", "--to 1h", "--to end --input-topic {}"])
def test_reset_reloads_a_table_wherever_the_streams_continue(revenue, options):
    names = save_join(revenue, "table({}, value=str)")
    ran = run_line(f"odradek streams reset revenue.py --yes {options.format(revenue.source)}")
    assert (ran.code, f"{names} is a table's input" in ran.err) == (0, True), ran.err
    assert revenue.total(2) == int.from_bytes(b"1234")


@pytest.mark.parametrize("table", ["to_table()", "group_by_key().reduce(max)"])
def test_reset_does_not_skip_the_input_of_a_joined_table_that_it_cannot_reload(revenue, table):
    names = save_join(revenue, f"stream({{}}, value=str).{table}")
    before = asyncio.run(revenue.committed())
    by_program = run_line("odradek streams reset revenue.py --to end --yes")
    assert (by_program.code, f"would not read {names} from the start" in by_program.err) == (1, True)
    by_id = run_line(f"odradek streams reset {revenue.name} -b {revenue.bootstrap} --to end --yes")
    assert (by_id.code, "pass the program instead of its id, omit --to" in by_id.err) == (1, True)
    assert asyncio.run(revenue.committed()) == before
    assert run_line("odradek streams reset revenue.py --to end --yes --accept-missing-input").code == 0


def test_rebuild_remembers_that_its_input_was_recreated(revenue):
    revenue.total(100)
    revenue.call("delete_topics", [revenue.source, revenue.sink])
    assert f"its input {revenue.source} does not exist" in run_line(REBUILD).err
    asyncio.run(revenue.create(2, **{"retention.ms": "-1"}))
    assert "was recreated" in run_line(REBUILD).err
    with pytest.raises(PositionLost) as raised:
        revenue.total()
    assert run_line(f"{raised.value.command} --yes -b {revenue.bootstrap}").code == 0
    assert revenue.total(10) == 110
    assert "was recreated" in run_line(REBUILD).err


def test_interrupted_rebuild_prevents_a_start_and_can_be_repeated(revenue, monkeypatch):
    async def interrupted(rebuild, names):
        raise KeyboardInterrupt

    revenue.total(100)
    with monkeypatch.context() as patch:
        patch.setattr(Rebuild, "_delete_topics", interrupted)
        assert run_line(REBUILD).code == 130
    assert run_line("odradek streams check revenue.py").code == 1
    with pytest.raises(IncompatibleTopology, match="rebuild was interrupted"):
        revenue.total(10)
    assert run_line(REBUILD).code == 0
    assert revenue.total(1) == 111


def test_new_repartition_is_rejected_if_the_keys_were_in_other_partitions(revenue):
    revenue.edit('orders = app.stream("orders", value=dict, partitioner="unchecked")')
    revenue.order(1, 2, partitions=[0, 1])
    revenue.total(100)
    revenue.edit('orders = app.stream("orders", value=dict).map(lambda key, order: (key, order))')
    assert "puts keys into other partitions" in run_line("odradek streams check revenue.py").out


@pytest.mark.parametrize("command", ["reset", "rebuild"])
def test_key_that_moved_when_its_topic_grew_has_one_total_after_the_advised_command(revenue, command):
    count = next(count for count in itertools.count(3) if partition_of_key(b"anna", count) != partition_of_key(b"anna", 2))
    revenue.text = revenue.text.replace(".windowed_by(windows)", "")
    revenue.edit()
    revenue.total(100)
    revenue.call("add_partitions", {revenue.source: count})
    with pytest.raises(PartitionCountChanged, match=f"odradek streams {command}"):
        revenue.total(20)
    ran = run_line(f"odradek streams {command} revenue.py --yes")
    assert ran.code == 0, ran.err

    async def has_whole_total(instance):
        await until(lambda: LocalStore(instance, "totals").get("anna"), accept=lambda total: total == 123)

    revenue.total(3, then=has_whole_total)
    assert run_line("odradek streams check revenue.py --strict").code == 0
    assert run_line("odradek streams reset revenue.py --dry-run").out.count("-realigned-") == 2


def test_store_behind_a_shifted_repartition_topic_is_found_by_queries_and_by_a_reset(revenue):
    async def query(instance):
        assert await instance.partition_count("totals") == 2
        assert await until(lambda: LocalStore(instance, "totals").get("anna")) == 300

    revenue.text = revenue.text.replace(".windowed_by(windows)", "")
    revenue.edit('orders = app.stream("orders", value=dict).repartition()')
    revenue.total(100)
    revenue.edit('orders = app.stream("orders", value=dict).filter(bool).repartition()')
    assert revenue.total(200, then=query) == 300
    assert run_line("odradek streams reset revenue.py --dry-run").out.count("delete topic") == 3


def test_streams_group_continues_after_a_filter_and_is_rebuilt_with_another_topology(revenue):
    revenue.protocol = "streams"
    revenue.text = revenue.text.replace(', "totals"', "")
    revenue.edit()
    revenue.total(100)
    revenue.edit(COMPATIBLE_EDIT.splitlines()[0])
    assert run_line("odradek streams check revenue.py").code == 0
    assert revenue.total(200) == 300
    revenue.edit(COMPATIBLE_EDIT)
    assert "a streams group cannot change its topology" in run_line("odradek streams check revenue.py").out
    revenue.edit(f'{INCOMPATIBLE_EDIT}orders = app.stream("orders", value=dict).repartition()')
    rebuilt = run_line(REBUILD)
    assert rebuilt.code == 0, rebuilt.err
    assert revenue.total(1) == 301
