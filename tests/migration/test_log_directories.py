"""The checks of a broker's log directories, their conversion, and the rollback, with a power loss at every step."""

from __future__ import annotations

import itertools
import random
from contextlib import suppress

import pytest

from odradek.base.errors import StartRefused
from odradek.base.identifiers import Uuid
from odradek.migration.directory_writer import check_reversible, migrate_node, roll_back_node, with_metadata_directory
from odradek.migration.findings import MigrationFailed
from odradek.migration.plan import check_ready
from odradek.migration.znodes import Tree, Znode
from odradek.storage.directories.meta_properties import read_meta_properties
from odradek.storage.files.memory_filesystem import MemoryFileSystem
from odradek.storage.log.partition_metadata import write_partition_metadata
from tests.migration.recorded import NOW_MS, SEGMENT, WITHOUT_IDS, files_under, old_broker, plan_of, recorded
from tests.sampling import random_seed
from tests.simulator.machine.disk import CrashKind, MachineCrashed, SimulatedDisk
from tests.simulator.machine.disk_faults import CrashBefore
from tests.simulator.machine.disk_operations import CHANGES

DISKS = ["/1/a", "/1/b"]
LOG = "/1/a/orders-0"
# Offset, length, checksum, magic 1 and the rest of a message.
OLD_MESSAGE = bytes(8) + (22).to_bytes(4, "big") + bytes(4) + b"\x01" + bytes(17)


def writes(path, data):
    return lambda filesystem: filesystem.write_bytes(path, data, sync=False)


def leftover_metadata_log(filesystem):
    filesystem.make_directories("/1/a/__cluster_metadata-0")
    filesystem.write_bytes(f"/1/a/__cluster_metadata-0/{SEGMENT}", b"records", sync=False)


@pytest.mark.parametrize(
    ("damage", "expected"),
    [
        (lambda filesystem: filesystem.remove_tree(LOG), "in-sync replicas have no log: orders-0"),
        (lambda filesystem: filesystem.remove_tree("/1/b"), "/1/b has no meta.properties"),
        (lambda filesystem: filesystem.unlink("/1/b/.kafka_cleanshutdown"), "did not shut down cleanly"),
        (lambda filesystem: filesystem.make_directories("/1/b/orders-0"), "two log directories: orders-0"),
        (lambda filesystem: filesystem.make_directories(f"/1/b/orders-0.{'0' * 32}-future"), "moving between log directories"),
        (lambda filesystem: write_partition_metadata(filesystem, LOG, Uuid(b"x" * 16)), "different topic id"),
        (writes(f"{LOG}/leader-epoch-checkpoint", b"0\n1\n999 0\n"), "newer leader epoch"),
        (writes(f"/1/a/__consumer_offsets-0/{SEGMENT}", OLD_MESSAGE), "cannot serve: __consumer_offsets-0"),
        (writes("/1/b/meta.properties", b"version=0\nbroker.id=1\ncluster.id=other\n"), "belongs to cluster other"),
        (leftover_metadata_log, "if that was reverted, move __cluster_metadata-0 away"),
        (writes("/1/b/meta.properties", b"version=1\nnode.id=1\ncluster.id=other\n"), "already formatted for KRaft"),
    ],
)
def test_blockers_in_the_log_directories(damage, expected):
    filesystem, tree = MemoryFileSystem(), recorded()
    files = [old_broker(filesystem, tree)]
    assert plan_of(filesystem, tree, files).findings.blockers == []
    damage(filesystem)
    plan = plan_of(filesystem, tree, files)

    assert expected in "\n".join(plan.findings.blockers)
    with pytest.raises(MigrationFailed, match="blocked"):
        check_ready(plan, plan.fingerprint)


def test_harmless_differences_are_notices():
    filesystem, tree = MemoryFileSystem(), recorded()
    files = [old_broker(filesystem, tree, 3)]
    filesystem.remove_tree("/3/a/orders-0")
    filesystem.make_directories("/3/a/gone-0")
    filesystem.unlink("/3/b/.kafka_cleanshutdown")
    filesystem.write_bytes(f"/3/b/orders-1/{SEGMENT}", bytes(100), sync=False)
    findings = plan_of(filesystem, tree, files, allow_unclean=True).findings

    assert findings.blockers == []
    for expected in ("copied from their leaders: orders-0", "first start: gone-0", "recovers /3/b"):
        assert expected in "\n".join(findings.notices)


def test_a_generated_broker_id_comes_from_the_directories_and_a_wrong_one_blocks():
    filesystem, tree = MemoryFileSystem(), recorded()
    file = old_broker(filesystem, tree, 2)

    assert plan_of(filesystem, tree, [file | {"broker.id": "-1"}]).nodes[0].properties["node.id"] == "2"
    assert "belongs to broker 2" in "\n".join(plan_of(filesystem, tree, [file | {"broker.id": "3"}]).findings.blockers)


def test_machines_must_prove_that_they_read_the_same_state():
    filesystem, tree = MemoryFileSystem(), recorded()
    files = [old_broker(filesystem, tree, node_id) for node_id in (1, 2, 3)]
    first = plan_of(filesystem, tree, files[:1])

    check_ready(plan_of(filesystem, tree, files), None)
    check_ready(plan_of(filesystem, tree, files[1:2]), first.fingerprint)
    with pytest.raises(MigrationFailed, match="does not include nodes 2, 3"):
        check_ready(first, None)
    for other in (
        plan_of(filesystem, recorded(changes={"/controller_epoch": 99}), files[1:2]),
        plan_of(filesystem, recorded(changes={"/config/users/alice": {}}), files[1:2]),
        plan_of(filesystem, tree, files[1:2], controllers="2@127.0.0.1:9093"),
    ):
        with pytest.raises(MigrationFailed, match="fingerprint is not"):
            check_ready(other, first.fingerprint)


def test_a_broker_that_runs_on_another_machine_blocks():
    filesystem, tree = MemoryFileSystem(), recorded(changes={"/brokers/ids/3": {}})
    plan = plan_of(filesystem, tree, [old_broker(filesystem, tree)])

    with pytest.raises(MigrationFailed, match="still registered in ZooKeeper: 3"):
        check_ready(plan, plan.fingerprint)


def migrate(filesystem, tree, file, **choices):
    plan = plan_of(filesystem, tree, [file], **choices)
    check_ready(plan, plan.fingerprint)
    migrate_node(filesystem, plan, plan.nodes[0], NOW_MS)


def roll_back(filesystem):
    paths = with_metadata_directory(filesystem, DISKS)
    check_reversible(filesystem, paths)
    roll_back_node(filesystem, paths)


def test_a_dedicated_controller_gets_the_same_snapshot():
    filesystem, tree = MemoryFileSystem(), recorded()
    controller = {
        "process.roles": "controller",
        "node.id": "9",
        "log.dirs": "/9",
        "listeners": "CONTROLLER://127.0.0.1:9093",
        "controller.listener.names": "CONTROLLER",
        "authorizer.class.name": "",
    }
    for file in (old_broker(filesystem, tree), controller):
        migrate(filesystem, tree, file, controllers="9@127.0.0.1:9093")

    snapshots = [list(files_under(filesystem, f"{path}/__cluster_metadata-0").values()) for path in ("/1/a", "/9")]
    assert snapshots[0] == snapshots[1] != []


def test_a_node_that_joined_a_quorum_is_neither_rolled_back_nor_overwritten():
    filesystem, tree = MemoryFileSystem(), recorded()
    file = old_broker(filesystem, tree)
    separate = {"metadata.log.dir": "/1/metadata"}
    migrate(filesystem, tree, file, assignments=separate)
    filesystem.write_bytes(f"/1/metadata/__cluster_metadata-0/{1:020d}.log", b"a leader change", sync=False)

    with pytest.raises(MigrationFailed, match="joined a KRaft quorum"):
        roll_back(filesystem)
    for assignments in (separate, {}):
        with pytest.raises(MigrationFailed, match="blocked"):
            migrate(filesystem, tree, file, assignments=assignments)


@pytest.mark.parametrize("metadata_directory", ["/1/a", "/1/metadata"])
@pytest.mark.parametrize("is_unmounted", [True, False])
def test_a_missing_metadata_log_is_no_proof_that_the_node_has_not_run(metadata_directory, is_unmounted):
    filesystem, tree = MemoryFileSystem(), recorded()
    file, assignments = old_broker(filesystem, tree), {"metadata.log.dir": metadata_directory}
    migrate(filesystem, tree, file, assignments=assignments)
    filesystem.remove_tree(metadata_directory if is_unmounted else f"{metadata_directory}/__cluster_metadata-0")
    filesystem.make_directories(metadata_directory)

    with pytest.raises(MigrationFailed, match=r"has no zookeeper-migration\.json" if is_unmounted else "metadata log of /1/a is missing"):
        roll_back(filesystem)
    assert "its metadata log is missing" in str(plan_of(filesystem, tree, [file], assignments=assignments).findings.blockers)


def test_a_torn_topic_id_from_an_interrupted_run_is_written_again():
    filesystem, tree = MemoryFileSystem(), recorded(WITHOUT_IDS)
    file = old_broker(filesystem, tree)
    migrate(filesystem, tree, file)
    whole = filesystem.read_bytes(f"{LOG}/partition.metadata")
    filesystem.write_bytes(f"{LOG}/partition.metadata", whole[:15], sync=False)
    migrate(filesystem, tree, file)

    assert filesystem.read_bytes(f"{LOG}/partition.metadata") == whole


@pytest.mark.parametrize("was_clean", [True, False])
def test_a_start_without_a_quorum_does_not_change_how_the_old_broker_stopped(was_clean):
    filesystem, tree = MemoryFileSystem(), recorded()
    file = old_broker(filesystem, tree)
    if not was_clean:
        filesystem.unlink("/1/a/.kafka_cleanshutdown")
    migrate(filesystem, tree, file, allow_unclean=True)
    filesystem.unlink("/1/a/.kafka_cleanshutdown")

    assert (plan_of(filesystem, tree, [file]).findings.blockers == []) == was_clean


def test_a_crash_of_the_old_broker_after_an_interrupted_run_blocks():
    filesystem, tree = MemoryFileSystem(), recorded()
    file = old_broker(filesystem, tree)
    original = filesystem.read_bytes("/1/a/meta.properties")
    migrate(filesystem, tree, file)
    filesystem.write_bytes("/1/a/meta.properties", original, sync=False)
    filesystem.unlink("/1/a/.kafka_cleanshutdown")

    assert "did not shut down cleanly" in str(plan_of(filesystem, tree, [file]).findings.blockers)


def test_a_partition_that_never_had_a_leader_needs_no_log():
    filesystem = MemoryFileSystem()
    files = [old_broker(filesystem, recorded())]

    assert plan_of(filesystem, recorded(changes={"/brokers/topics/new": {"partitions": {"0": [1]}}}), files).findings.blockers == []


def version_of(filesystem, path):
    with suppress(StartRefused):
        return read_meta_properties(filesystem, path).version
    return None


@pytest.mark.parametrize("interrupted", ["migration", "rollback"])
def test_a_power_loss_at_any_step_leaves_directories_that_can_go_either_way(interrupted):
    seed = random_seed()
    print("seed", seed)
    rng, tree, start = random.Random(seed), recorded(WITHOUT_IDS), SimulatedDisk(lambda: NOW_MS)
    file = old_broker(start.mount(), tree)
    start.settle()
    finished = start.copy()
    migrate(finished.mount(), tree, file)
    finished.crash(CrashKind.POWER, rng)
    old, new = files_under(start.mount(), "/1"), files_under(finished.mount(), "/1")
    assert new[f"{LOG}/partition.metadata"]

    for step in itertools.count():
        disk = (start if interrupted == "migration" else finished).copy()
        faulty = disk.mount(CrashBefore(step, written_ratio=0.5, only=CHANGES))
        with suppress(MachineCrashed):
            migrate(faulty, tree, file) if interrupted == "migration" else roll_back(faulty)
            break
        disk.crash(CrashKind.POWER, rng)
        # If any broker could start on a directory, its content is complete for that broker.
        for path in DISKS:
            if (version := version_of(disk.mount(), path)) is not None:
                assert without_journal(files_under(disk.mount(), path), path) == without_journal(new if version else old, path)
        forward, backward = disk.copy().mount(), disk.mount()
        migrate(forward, tree, file)
        roll_back(backward)
        assert (files_under(forward, "/1"), files_under(backward, "/1")) == (new, old)
    assert step > 30


def without_journal(files, path):
    return {name: data for name, data in files.items() if name.startswith(f"{path}/") and not name.endswith("zookeeper-migration.json")}


@pytest.mark.parametrize("assignments", [{}, {"metadata.log.dir": "/1//a"}])
def test_metadata_directory_is_spelled_as_in_log_dirs(assignments):
    filesystem, tree = MemoryFileSystem(), recorded()
    settings = old_broker(filesystem, tree) | {"log.dirs": "/1/a/,/1/b/"}

    (node,) = plan_of(filesystem, tree, [settings], assignments=assignments).nodes

    assert node.properties["metadata.log.dir"] == "/1/a/"
    assert len(node.directories) == 2


def test_rollback_restores_only_the_clean_shutdown_markers_that_a_lone_start_removed():
    filesystem, tree = MemoryFileSystem(), recorded()
    files = [old_broker(filesystem, tree)]
    filesystem.unlink("/1/b/.kafka_cleanshutdown")
    plan = plan_of(filesystem, tree, files, allow_unclean=True)
    migrate_node(filesystem, plan, plan.nodes[0], NOW_MS)
    filesystem.unlink("/1/a/.kafka_cleanshutdown")

    roll_back_node(filesystem, DISKS)

    assert [filesystem.exists(f"{disk}/.kafka_cleanshutdown") for disk in DISKS] == [True, False]


def test_empty_migration_znode_of_the_security_tool_is_no_blocker():
    filesystem = MemoryFileSystem()
    tree = Tree({**recorded().znodes, "/migration": Znode(b"")})

    assert plan_of(filesystem, tree, [old_broker(filesystem, tree)]).findings.blockers == []
