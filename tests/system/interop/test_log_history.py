"""The client's history check against Apache Kafka, whose files are copied back."""

import shutil

import pytest

from odradek.client.blocking import Admin
from odradek.client.history.core.position import LogPosition
from tests.client.history.test_restored_logs import check, write
from tests.support.metadata_propagation import wait_for_metadata
from tests.support.reference_kafka import ReferenceNode, missing_reason

pytestmark = pytest.mark.skipif(missing_reason() is not None, reason=missing_reason() or "")


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_position_survives_a_restart_and_diverges_at_the_backup(tmp_path):
    node = ReferenceNode(tmp_path)
    try:
        node.start()
        write(node, range(5))
        early = check(node, LogPosition(5))
        node.stop()
        shutil.copytree(node.data_directory, tmp_path / "backup")
        node.start()
        write(node, range(5, 10))
        assert check(node, early) == early
        late = check(node, early.at(10))
        node.stop()
        shutil.rmtree(node.data_directory)
        (tmp_path / "backup").rename(node.data_directory)
        node.start()
        for numbers in ((), range(100, 109)):
            write(node, numbers)
            found = check(node, late)
            assert (found.resume.offset, found.is_exact, found.is_replaced) == (5, True, False)
        assert check(node, early) == early
        with Admin(node.bootstrap) as admin:
            admin.delete_topics(["orders"]).all()
        wait_for_metadata(node.bootstrap)
        write(node, range(7))
        assert check(node, early).is_replaced
    finally:
        node.stop()
