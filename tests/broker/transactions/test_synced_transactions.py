"""Transactions on a node that syncs: the next transaction waits for the markers instead of failing."""

import threading

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.protocol.messages.describe_transactions import DescribeTransactionsRequest, DescribeTransactionsResponse
from odradek.storage.files.memory_filesystem import MemoryFileSystem
from tests.broker.transactions.test_transactions import ID, NEW, SETTINGS, Cluster
from tests.support.node_in_process import NodeInProcess

TRANSACTIONS = 20
# The hold must not end early on a busy machine.
PATIENT = {**SETTINGS, "add.partitions.to.txn.retry.backoff.max.ms": "60000"}


class SlowDisk(MemoryFileSystem):
    """A disk whose journal syncs take long enough for a client's next request to arrive."""

    __slots__ = ("syncs_count",)

    def __init__(self):
        super().__init__()
        self.syncs_count = 0

    def open_in_place(self, path):
        return SlowFile(super().open_in_place(path), self)


class SlowFile:
    def __init__(self, file, disk):
        self.write_at = file.write_at
        self._disk = disk

    def sync_data(self):
        self._disk.syncs_count += 1
        threading.Event().wait(0.01)


@pytest.mark.parametrize("transaction_version", [1, 2])
def test_next_transaction_is_not_rejected_while_the_markers_are_synced(transaction_version):
    disk = SlowDisk()
    with NodeInProcess(PATIENT, disk) as node:
        cluster = Cluster(node)
        producer = cluster.begin()
        disk.syncs_count = 0

        for number in range(TRANSACTIONS):
            if transaction_version == 1:
                assert cluster.announce(producer, 0) == ErrorCode.NONE
                assert cluster.produce(producer, b"%d" % number, number) == ErrorCode.NONE
                assert cluster.end(producer).error_code == ErrorCode.NONE
            else:
                assert cluster.produce(producer, b"%d" % number, 0, version=NEW) == ErrorCode.NONE
                ended = cluster.end(producer, version=5)
                producer = (ended.producer_id, ended.producer_epoch)

        cluster.read_when([b"%d" % number for number in range(TRANSACTIONS)])
        # The partition's registration, the records, the decision and the markers. The completion shares the next registration's round.
        assert disk.syncs_count <= 4 * TRANSACTIONS + 2


def test_transaction_is_described_as_complete_only_once_that_is_durable():
    with NodeInProcess(PATIENT, SlowDisk()) as node:
        cluster = Cluster(node)
        producer = cluster.begin()
        assert cluster.announce(producer, 0) == ErrorCode.NONE
        assert cluster.produce(producer, b"first", 0) == ErrorCode.NONE
        assert cluster.end(producer).error_code == ErrorCode.NONE

        request = DescribeTransactionsRequest(transactional_ids=[ID])
        while cluster.client.request(request, DescribeTransactionsResponse, 0).transaction_states[0].transaction_state != "CompleteCommit":
            pass

        assert cluster.produce(producer, b"late", 1) == ErrorCode.TRANSACTION_ABORTABLE
