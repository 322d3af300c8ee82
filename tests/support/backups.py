"""Backs up and restores the disks of an in-process cluster (`odradek.testing`)."""

import copy
import time

from odradek.base.restored_history import generation_at
from odradek.raft.restore_file import abandon_history
from odradek.storage.directories.restore_marker import mark_restored
from odradek.testing.kafka import _DATA


def back_up(cluster):
    """Stop the nodes, copy their disks, and start them again."""
    cluster.stop()
    backup = {node_id: copy.deepcopy(node.disk) for node_id, node in cluster.nodes.items()}
    cluster.start()
    return backup


def copy_back(cluster, backup, *, is_new_history=False):
    """Restore by hand, so that leader epochs and producer ids repeat, or as `odradek storage restore` does."""
    cluster.stop()
    for node_id, node in cluster.nodes.items():
        node.disk = copy.deepcopy(backup[node_id])
        if is_new_history:
            abandon_history(node.disk, _DATA)
            mark_restored(node.disk, _DATA, generation_at(time.time_ns() // 1_000_000))
    cluster.start()
