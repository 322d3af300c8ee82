"""A fork and a restored copy run on the remote store and the warehouse of their original, and follow the printed remedies."""

import re
import shutil
from contextlib import closing

import pytest

pytest.importorskip("pyiceberg")
pytest.importorskip("sqlalchemy")

from pyiceberg.catalog import load_catalog

from odradek.storage.files.descriptors import DescriptorReserve
from odradek.storage.files.filesystem import RealFileSystem
from odradek.tables.catalog import CATALOG_NAME, catalog_properties
from tests.broker.tiering.test_node_with_store import TIERED, create_topic, now_ms
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import wait_until
from tests.support.raw_produce import batch_of, produce
from tests.support.shell_line import run_line

COPY_COMMANDS = {
    "fork": "odradek cluster fork --data {0}/copy --own-stores --force --yes",
    "restore": "odradek storage restore --in-place --data {0}/copy --yes",
}


@pytest.mark.parametrize("kind", ["fork", pytest.param("restore", marks=pytest.mark.slow)])
def test_copy_changes_nothing_of_its_original_until_it_claims_it(kind, tmp_path, capfd):
    store, warehouse = tmp_path / "store", tmp_path / "warehouse"
    store.mkdir()
    settings = TIERED | {"odradek.remote.store.url": store.as_uri()}
    settings |= {"odradek.iceberg.warehouse": str(warehouse), "odradek.iceberg.commit.interval.ms": "200"}

    def node_in(name):
        return NodeInProcess(settings | {"log.dirs": str(tmp_path / name)}, RealFileSystem(DescriptorReserve()), seed=len(name))

    def write(node, count):
        with closing(node.client()) as client:
            for _ in range(count):
                wait_until(lambda: produce(client, "orders", 0, batch_of([bytes(150)], timestamp_ms=now_ms())).error_code == 0)

    def table():
        return load_catalog(CATALOG_NAME, **catalog_properties(str(warehouse), "", {})).load_table("kafka.orders")

    def has_rows(count):
        return any(warehouse.rglob("version-hint.text")) and table().properties["odradek.next-offset.0"] == str(count)

    def run(node, words):
        return run_line(f"odradek {words} -b 127.0.0.1:{node.port}")

    with node_in("original") as node:
        with closing(node.client()) as client:
            tiered = {"remote.storage.enable": "true", "internal.segment.bytes": "300"}
            create_topic(client, "orders", tiered | {"odradek.iceberg.enable": "true"})
        write(node, 3)
        wait_until(lambda: has_rows(3) and "0-1" in run(node, "tier status").out)
    inherited = set(store.rglob("*.log"))
    shutil.copytree(tmp_path / "original", tmp_path / "copy")
    assert run_line(COPY_COMMANDS[kind].format(tmp_path)).code == 0

    with node_in("copy") as node:
        write(node, 2)
        wait_until(lambda: "0-3" in run(node, "tier status").out)
        assert run(node, "topic truncate orders:0 --before 4 --yes").code == 0
        wait_until(lambda: len(list(store.rglob("*.log"))) <= len(inherited))
        assert set(store.rglob("*.log")) == inherited
        assert "2 segments to be deleted are from before a restore or a fork" in run(node, "tier status").err
        check = f"tier check --store {store.as_uri()} --yes"
        assert "tier check --claim" in run(node, f"{check} --remove --unshared").err
        assert set(store.rglob("*.log")) == inherited

        assert run(node, f"{check} --claim").code == 0
        wait_until(lambda: not any(store.rglob("*.log")))

        remedy = wait_until(lambda: re.search(r"set the table property (odradek.owner)=([\w/-]+)", capfd.readouterr().err))
        assert has_rows(3)
        table().transaction().set_properties({remedy[1]: remedy[2]}).commit_transaction()
        wait_until(lambda: has_rows(5))
