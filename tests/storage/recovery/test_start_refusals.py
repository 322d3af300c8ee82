"""Log directories with which a node must not start, and what it says of them."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from odradek.base.errors import StartRefused
from odradek.storage.files.filesystem import RealFileSystem
from tests.storage.machine import FIRST, TOPIC_ID, Machine, append


def test_unformatted_directory_refuses_the_start() -> None:
    machine = Machine()
    machine.paths.append("/new")
    machine.filesystem.make_directories("/new")

    with pytest.raises(StartRefused, match=r"/new has no meta\.properties: format it first"):
        machine.look()
    machine.paths.pop()
    machine.look().close()


def test_foreign_cluster_refuses_the_start() -> None:
    machine = Machine()

    with pytest.raises(StartRefused, match="/data belongs to cluster cluster, not to another"):
        machine.look(cluster_id="another")


def test_foreign_node_refuses_the_start() -> None:
    machine = Machine(["/a", "/b"])
    machine.format("/b", node_id=2)

    with pytest.raises(StartRefused, match=r"/b belongs to node 2, and node\.id is 1; correct node\.id or log\.dirs"):
        machine.look()


def test_same_directory_id_twice_refuses_the_start() -> None:
    machine = Machine(["/a", "/b"])
    for path in machine.paths:
        machine.format(path, directory_id=TOPIC_ID)

    with pytest.raises(StartRefused, match=r"/b and /a have the same directory\.id"):
        machine.look()


def test_directory_in_use_refuses_the_start(tmp_path: Path) -> None:
    machine = Machine([f"{tmp_path}/data"], RealFileSystem())
    running = machine.start()

    with pytest.raises(StartRefused, match=r"is in use by another node: its \.lock is held"):
        machine.look()
    running.close()
    machine.start().close()


def test_same_partition_in_two_directories_refuses_the_start_and_says_what_lies_in_each() -> None:
    """The copy that was written last may be the one without the records: it was begun while the disk of the other was away."""
    machine = Machine(["/a"])
    logs = machine.start()
    there = logs.create(FIRST, TOPIC_ID, machine.configuration)
    append(there, 7)
    logs.close()
    machine.clock.advance(86_400_000)
    machine.paths = ["/b"]
    machine.format("/b")
    logs = machine.start()
    here = logs.create(FIRST, TOPIC_ID, machine.configuration)
    append(here, 2)
    logs.close()
    machine.paths = ["/a", "/b"]

    summary = (
        f"/a/orders-0 (end offset 7, {there.size} bytes, last written 2023-11-14 22:13:20 UTC) and "
        f"/b/orders-0 (end offset 2, {here.size} bytes, last written 2023-11-15 22:13:20 UTC)"
    )
    with pytest.raises(StartRefused, match=re.escape(f"there are 2 logs of orders-0: {summary}")):
        machine.start()
