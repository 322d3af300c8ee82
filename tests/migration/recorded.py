"""ZooKeeper trees recorded by `python -m tests.system.migration.run --record`, and log directories that match them."""

from __future__ import annotations

import json
from functools import partial
from pathlib import Path

from odradek.base.identifiers import uuid_from_text
from odradek.config.broker.quorum_addresses import parse_voters
from odradek.migration.directory_survey import survey_directory
from odradek.migration.plan import plan_migration
from odradek.migration.server_properties import Choices
from odradek.migration.znodes import Tree, Znode
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from odradek.storage.log.partition_metadata import write_partition_metadata

WITH_IDS = "kafka_3.9_tree.json"
WITHOUT_IDS = "kafka_2.8_tree_without_ids.json"
NOW_MS = 1_800_000_000_000
SEGMENT = f"{0:020d}.log"


def recorded(name=WITH_IDS, changes=None):
    """A recorded tree. `changes` maps a path to its new JSON content, or to None to delete the znode."""
    stored = json.loads(Path(__file__).with_name(name).read_text())
    znodes = {path: Znode(data.encode(), version, zxid) for path, (data, version, zxid) in stored.items()}
    for path, content in (changes or {}).items():
        if content is None:
            del znodes[path]
        else:
            znodes[path] = Znode(json.dumps(content).encode())
    return Tree(znodes)


def old_broker(filesystem, tree, node_id=1, root=""):
    """Create the two log directories of a cleanly stopped broker, and return its settings."""
    disks = [f"{root}/{node_id}/a", f"{root}/{node_id}/b"]
    for disk in disks:
        filesystem.make_directories(disk)
        meta = f"#old\nversion=0\nbroker.id={node_id}\ncluster.id={tree.document('/cluster/id')['id']}\n"
        filesystem.write_bytes(f"{disk}/meta.properties", meta.encode(), sync=True)
        filesystem.write_bytes(f"{disk}/.kafka_cleanshutdown", b"", sync=True)
    for topic in tree.children("/brokers/topics"):
        document = tree.document(f"/brokers/topics/{topic}")
        for index in (index for index, replicas in document["partitions"].items() if node_id in replicas):
            log = f"{disks[int(index) % 2]}/{topic}-{index}"
            filesystem.make_directories(log)
            batch = encode_batch([Record(0, NOW_MS, None, b"old")], leader_epoch=0) if topic == "orders" else b""
            filesystem.write_bytes(f"{log}/{SEGMENT}", batch, sync=True)
            if "topic_id" in document:
                write_partition_metadata(filesystem, log, uuid_from_text(document["topic_id"]))
    return {
        "broker.id": str(node_id),
        "zookeeper.connect": "127.0.0.1:1",
        "log.dirs": ",".join(disks),
        "listeners": "PLAINTEXT://127.0.0.1:0",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,INSIDE:PLAINTEXT",
        "password.encoder.secret": f"encoder-{node_id}",
        "authorizer.class.name": "",
    }


def plan_of(filesystem, tree, files, *, controllers="1@127.0.0.1:9093", assignments=None, removals=(), allow_unclean=False):
    choices = Choices(controllers=parse_voters(controllers.split(",")), assignments=assignments or {}, removals=removals)
    return plan_migration(tree, files, choices, partial(survey_directory, filesystem), allow_unclean=allow_unclean)


def files_under(filesystem, path):
    """The content of every file below `path`, except temporary files that a crash left."""
    found = {}
    for name in filesystem.list_names(path):
        below = f"{path}/{name}"
        if filesystem.is_directory(below):
            found |= {below: None} | files_under(filesystem, below)
        elif not name.endswith((".tmp", ".lock")):
            found[below] = filesystem.read_bytes(below)
    return found
