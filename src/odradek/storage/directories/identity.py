"""Verifies that all log directories belong to the same cluster and to this node (`MetaPropertiesEnsemble.verify`)."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.base.errors import StartRefused
from odradek.base.identifiers import Uuid, uuid_to_text
from odradek.storage.directories.log_directory import LogDirectory


def check_identities(directories: Sequence[LogDirectory], *, node_id: int, cluster_id: str | None) -> str:
    """Return the cluster id that all directories share. `cluster_id` is the expected id, if there is one.

    Raises:
        StartRefused: a directory belongs to another cluster or node, or two have the same id.
    """
    assert directories, "a node has at least one log directory"
    expected = cluster_id if cluster_id is not None else directories[0].meta.cluster_id
    path_by_id: dict[Uuid, str] = {}
    for directory in directories:
        meta = directory.meta
        if meta.cluster_id != expected:
            raise StartRefused(f"{directory.path} belongs to cluster {meta.cluster_id}, not to {expected}; correct log.dirs")
        if meta.node_id != node_id:
            raise StartRefused(f"{directory.path} belongs to node {meta.node_id}, and node.id is {node_id}; correct node.id or log.dirs")
        if meta.directory_id is None:
            continue
        if meta.directory_id in path_by_id:
            raise StartRefused(
                f"{directory.path} and {path_by_id[meta.directory_id]} have the same directory.id {uuid_to_text(meta.directory_id)}; "
                "one is a copy, so remove it from log.dirs"
            )
        path_by_id[meta.directory_id] = directory.path
    return expected
