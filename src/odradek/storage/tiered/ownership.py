"""Decides whether a cluster has uploaded a remote segment itself, or has only inherited its metadata from a backup.

A fork or a restored cluster lists the original's segments, with the same topic ids, and the original may still read them. Its metadata
topic shows which segments these are: a restore, a fork and a rebuild raise every leader epoch to a generation (`base.restored_history`).
After a fork at generation 63,000,000, a copy that was recorded in epoch 4 is the original's, and one in epoch 63,000,002 is the fork's.

An operator can *claim* the inherited segments. The claim is an object in the store, so it applies to no other store. It has the generation
at which it was made, so it applies to no later copy of the cluster.
"""

from __future__ import annotations

from typing import Final

CLAIM_REMEDY: Final = "if the original cluster is gone, or uses another store, run `odradek tier check --claim`"


def first_own_epoch(generation: int, leader_epoch: int) -> int:
    """The lowest epoch in which this cluster has written to a partition of the metadata topic that is now in `leader_epoch`."""
    # A topic that was created after the restore starts at epoch 0, and has inherited nothing.
    return generation if leader_epoch >= generation else 0


def is_valid_claim(claimed_generation: int | None, restore_generation: int, history_generation: int) -> bool:
    """Whether a claim was made since this cluster's latest restore. Its promotions have raised only `history_generation`."""
    return claimed_generation is not None and restore_generation <= claimed_generation <= history_generation
