"""Every command that opens a data directory rejects a newer release's feature levels, and changes nothing."""

import pytest

from odradek.broker.quorum.bootstrap_checkpoint import read_bootstrap, write_bootstrap
from odradek.broker.quorum.stored_levels import stored_levels
from odradek.cli.main import main
from odradek.cli.problems import ExitCode
from odradek.controller.activation import bootstrap_records
from odradek.metadata.record_codec import encode_metadata_record
from odradek.protocol.internal_records.metadata import FeatureLevelRecord
from odradek.raft.snapshot_files import BOOTSTRAP_SNAPSHOT, SnapshotId, encode_snapshot, write_snapshot
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from odradek.storage.files.filesystem import RealFileSystem
from tests.cli.node.test_start_check import everything_in
from tests.cli.node.test_storage import CLUSTER_ID, properties_file

UNKNOWN_RECORD = bytes([1, 99, 0, 0])


def level(name, number):
    return encode_metadata_record(FeatureLevelRecord(name, number), 33)


def write_log(data, *values):
    records = [Record(offset, 0, None, value) for offset, value in enumerate(values)]
    (data / "__cluster_metadata-0" / f"{0:020}.log").write_bytes(encode_batch(records))


def write_values(data, snapshot_id, *values):
    batches = encode_snapshot(values, epoch=snapshot_id.epoch, last_contained_log_timestamp_ms=0, now_ms=0)
    write_snapshot(RealFileSystem(), f"{data}/__cluster_metadata-0", snapshot_id, batches)


@pytest.fixture
def data(tmp_path):
    """A formatted directory, whose server.properties is next to it."""
    file = properties_file(tmp_path, [tmp_path / "data"])
    assert main(["storage", "format", "--standalone", "-t", CLUSTER_ID, "-c", str(file)]) == ExitCode.DONE
    return tmp_path / "data"


@pytest.mark.parametrize(
    "command",
    [
        "start FILE",
        "start --check FILE",
        "storage info -c FILE",
        f"storage format --standalone --ignore-formatted -t {CLUSTER_ID} -c FILE",
        "storage restore --in-place --yes -c FILE",
        "cluster rebuild --yes -c FILE",
    ],
)
def test_command_rejects_a_newer_metadata_version(data, command, capsys):
    write_log(data, level("metadata.version", 33), level("metadata.version", 34), UNKNOWN_RECORD)
    before = everything_in(data.parent)

    code = main(command.replace("FILE", str(data.parent / "server.properties")).split())

    assert code == ExitCode.REFUSED
    assert f"the metadata in {data} has metadata.version 34, but this release supports 7 to 33" in "".join(capsys.readouterr())
    assert everything_in(data.parent) == before


@pytest.mark.parametrize("snapshot_id", [BOOTSTRAP_SNAPSHOT, SnapshotId(9, 1)])
def test_unknown_feature_in_a_snapshot_prevents_a_start(data, snapshot_id, capsys):
    write_values(data, snapshot_id, level("metadata.version", 33), level("later.version", 1), UNKNOWN_RECORD)

    assert main(["start", str(data.parent / "server.properties")]) == ExitCode.REFUSED
    assert "has later.version 1, but this release does not know that feature" in capsys.readouterr().err


def test_log_overrides_the_bootstrap_records_and_a_downgrade_overrides_its_upgrade(data):
    write_bootstrap(RealFileSystem(), str(data), [FeatureLevelRecord("metadata.version", 34)], 33, 0)
    assert stored_levels(RealFileSystem(), str(data)) == {"kraft.version": 1, "metadata.version": 34}

    write_log(data, level("metadata.version", 30), level("share.version", 3), level("share.version", 1))
    assert stored_levels(RealFileSystem(), str(data)) == {"kraft.version": 1, "metadata.version": 30, "share.version": 1}


def test_bootstrap_records_are_read_from_the_snapshot_that_apache_kafka_formats(data):
    """KIP-1170."""
    (data / "bootstrap.checkpoint").unlink()
    write_values(data, BOOTSTRAP_SNAPSHOT, *(encode_metadata_record(record, 30) for record in bootstrap_records(30)))

    assert read_bootstrap(RealFileSystem(), str(data)) == bootstrap_records(30)
