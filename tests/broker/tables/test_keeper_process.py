"""Which tables a node keeps, and what it does without the means for it. The process itself runs in the integration tests."""

from __future__ import annotations

import asyncio
import logging
from types import SimpleNamespace

import pytest

from odradek.base.errors import SettingError
from odradek.base.identifiers import Uuid
from odradek.broker.background import Background
from odradek.broker.tables import keeper_process
from odradek.broker.tables.assignment import tables_to_keep
from odradek.broker.tables.keeper_process import KeeperProcess
from odradek.config.broker.settings_file import load_broker_settings
from odradek.config.resource_type import ResourceType
from odradek.config.topic.settings import ODRADEK_ICEBERG_TABLE
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import EMPTY_IMAGE, MetadataImage
from odradek.metadata.standby_state import StandbyState
from odradek.protocol.internal_records.metadata import ConfigRecord, PartitionRecord, TopicRecord
from tests.support.node_in_process import SETTINGS


def image_of(enabled_by_topic: dict[str, str], *, leaders: tuple[int, ...]) -> MetadataImage:
    """Topics with this value of `odradek.iceberg.enable`, whose partitions have these leaders."""
    delta = MetadataDelta(EMPTY_IMAGE)
    for number, (name, enabled) in enumerate(enabled_by_topic.items(), start=1):
        topic_id = Uuid(number.to_bytes(16, "big"))
        delta.replay(TopicRecord(name=name, topic_id=topic_id))
        for index, leader in enumerate(leaders):
            delta.replay(PartitionRecord(partition_id=index, topic_id=topic_id, replicas=[1, 2], isr=[1, 2], leader=leader))
        delta.replay(ConfigRecord(resource_type=ResourceType.TOPIC, resource_name=name, name="odradek.iceberg.enable", value=enabled))
    return delta.apply(0, 0)


def test_node_keeps_the_partitions_that_it_leads_of_enabled_topics() -> None:
    image = image_of({"orders": "true", "users": "false"}, leaders=(1, 2, 1))

    assert tables_to_keep(image, 1, image.topics.by_name) == {
        "orders": ([0, 2], False, "__debezium_unavailable_value", "orders", (), False)
    }
    assert tables_to_keep(image, 3, image.topics.by_name) == {}


def test_assignment_has_the_setting_that_accepts_misfits() -> None:
    delta = MetadataDelta(image_of({"orders": "true"}, leaders=(1,)))
    delta.replay(ConfigRecord(resource_type=ResourceType.TOPIC, resource_name="orders", name="odradek.iceberg.keep.misfits", value="true"))

    assert tables_to_keep(delta.apply(1, 0), 1, ["orders"])["orders"].keeps_misfits


@pytest.mark.parametrize(
    ("libraries", "warehouse", "reason"),
    [((), "", "odradek.iceberg.warehouse is not set"), (("no_such_library",), "/tables", "no_such_library is not installed")],
)
def test_node_without_the_means_says_so_and_begins_no_process(
    libraries: tuple[str, ...], warehouse: str, reason: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(keeper_process, "LIBRARIES", libraries)
    monkeypatch.setattr("subprocess.Popen", None)
    settings = load_broker_settings({**SETTINGS, "odradek.iceberg.warehouse": warehouse})
    image = image_of({"orders": "true"}, leaders=(1,))

    async def run() -> None:
        async with asyncio.TaskGroup() as group:
            process = KeeperProcess(settings, 1, "127.0.0.1:9092", Background(group))
            process.on_metadata_update(MetadataDelta.of_everything(image), image)

    with caplog.at_level(logging.ERROR, "odradek.broker.tables"):
        asyncio.run(run())

    (record,) = caplog.records
    assert record.getMessage() == "Iceberg tables are disabled"
    assert reason in record.__dict__["reason"]


def test_passwords_in_urls_are_not_arguments_of_the_writer(monkeypatch):
    commands = []
    settings = {"odradek.iceberg.warehouse": "/tables", "odradek.iceberg.catalog": "postgresql://user:marker@127.0.0.1/catalog"}
    image = image_of({"orders": "true"}, leaders=(1,))

    def record_and_stop(command, **_):
        commands.append(command)
        raise asyncio.CancelledError

    async def run():
        async with asyncio.TaskGroup() as group:
            process = KeeperProcess(load_broker_settings(SETTINGS | settings), 1, "127.0.0.1:9092", Background(group))
            process.on_metadata_update(MetadataDelta.of_everything(image), image)

    monkeypatch.setattr("subprocess.Popen", record_and_stop)
    asyncio.run(run())
    assert ["marker" in repr(one) for one in commands] == [False]


def test_topic_can_name_its_table():
    delta = MetadataDelta(image_of({"shop.public.orders": "true"}, leaders=(1,)))
    name = ODRADEK_ICEBERG_TABLE.name
    delta.replay(ConfigRecord(resource_type=ResourceType.TOPIC, resource_name="shop.public.orders", name=name, value="orders"))
    assert tables_to_keep(delta.apply(1, 0), 1, ["shop.public.orders"])["shop.public.orders"].name == "orders"


@pytest.mark.parametrize("name", ["..", "a/b", "a b", "x" * 201])
def test_table_name_that_is_not_a_plain_directory_is_rejected(name):
    with pytest.raises(SettingError, match="ASCII letters"):
        ODRADEK_ICEBERG_TABLE.parse(name)


def test_tables_are_written_only_while_the_cluster_is_a_primary():
    started, image = [], image_of({"orders": "true"}, leaders=(1,))
    tasks = SimpleNamespace(keep=lambda _, name: started.append(name) or object())
    process = KeeperProcess(load_broker_settings(SETTINGS), 1, "127.0.0.1:9092", tasks)
    seen = []
    for role in ("standby", "promoting", "primary", "stopped"):
        delta = MetadataDelta(image)
        delta.replay(StandbyState(role=role).record())
        image = delta.apply(0, 0)
        process.on_metadata_update(delta if seen else MetadataDelta.of_everything(image), image)
        seen.append((list(process._wanted), len(started)))

    assert seen == [([], 0), ([], 0), (["orders"], 1), ([], 1)]
