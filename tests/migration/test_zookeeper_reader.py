"""Which znodes the reader requests. tests/system/migration runs it against a real ZooKeeper."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from kazoo.exceptions import NoNodeError
from kazoo.protocol.states import ZnodeStat

from odradek.migration import zookeeper_reader
from odradek.migration.cluster_metadata import convert_cluster
from odradek.migration.findings import Findings
from odradek.migration.znodes import Tree, Znode, state_path
from odradek.storage.files.memory_filesystem import MemoryFileSystem
from tests.migration.recorded import plan_of, recorded


class TreeClient:
    """The part of kazoo's client that the reader uses."""

    def __init__(self, tree):
        parents = {path[:end] for path in tree.znodes for end, character in enumerate(path) if end and character == "/"}
        self.tree = Tree(dict.fromkeys(parents, Znode(b"")) | dict(tree.znodes))
        self.requests = []

    def get_async(self, path):
        def content(znode):
            count = len(self.tree.children(path))
            return znode.data, ZnodeStat(znode.created_zxid, 0, 0, 0, znode.version, count, 0, 0, len(znode.data), count, 0)

        return self._request(path, content)

    def get_children_async(self, path):
        return self._request(path, lambda _: self.tree.children(path))

    def sync_async(self, _):
        return self._request("/cluster", lambda _: None)

    def start(self, timeout=None):
        pass

    stop = close = start

    def _request(self, path, result):
        def get(timeout):
            if path not in self.tree.znodes:
                raise NoNodeError
            return result(self.tree.znodes[path])

        self.requests.append(path)
        return SimpleNamespace(get=get)


@pytest.fixture
def read(monkeypatch):
    def run(tree, connect="127.0.0.1:1"):
        client, progress, options = TreeClient(tree), [], {}
        monkeypatch.setattr(zookeeper_reader, "KazooClient", lambda **given: options.update(given) or client)
        copy = zookeeper_reader.read_tree(zookeeper_reader.Ensemble(connect=connect), progress.append)
        return SimpleNamespace(tree=copy, requests=client.requests, progress=progress, hosts=options["hosts"])

    return run


def test_the_copy_converts_like_the_whole_tree(read):
    tree, expected, found = recorded(changes={"/consumers/old": {}}), Findings(), Findings()

    assert convert_cluster(read(tree).tree, found) == convert_cluster(tree, expected)
    assert found == expected


def test_a_partition_costs_one_request_and_a_long_read_reports_progress(read):
    states = {state_path("large", index): {} for index in range(2000)}
    offsets = {f"/consumers/old/offsets/large/{index}": 0 for index in range(2000)}
    result = read(recorded(changes={"/brokers/topics/large": {}} | states | offsets))

    assert states.keys() <= result.tree.znodes.keys()
    assert len(result.requests) < 2200
    assert result.progress[0].startswith("reading ZooKeeper: 1,000 of 2,015 znodes")


def test_spaces_between_servers_are_allowed(read):
    assert read(recorded(), "127.0.0.1:1, 127.0.0.1:2/my kafka").hosts == "127.0.0.1:1,127.0.0.1:2/my kafka"


@pytest.mark.parametrize("parent", ["/config/changes", "/kafka-acl-changes", "/kafka-acl-extended-changes", "/brokers/topics"])
def test_a_change_while_no_broker_runs_makes_the_snapshot_newer(read, parent):
    trees = recorded(), recorded(changes={f"{parent}/new": {"partitions": {"0": [1]}}})
    before, after = (plan_of(MemoryFileSystem(), read(tree).tree, []) for tree in trees)

    assert after.end_offset > before.end_offset
    assert after.fingerprint != before.fingerprint
