"""`DIR.member`, the file next to the data directory that records which cluster a machine belongs to, and where its other brokers are.

The file outlives a data disk that is replaced or not mounted, so `odradek up` then rejoins that cluster instead of creating another. It is
not in the security folder, because operators copy that folder between machines. A machine that never had a peer has no such file.
"""

from __future__ import annotations

import logging
from collections.abc import Collection
from pathlib import Path
from typing import TYPE_CHECKING, Final, final

from odradek.base.path_checks import path_exists
from odradek.base.quick_dataclass import dataclass
from odradek.broker.ready_report import ReadyReport
from odradek.cli.node.properties import read_properties_file
from odradek.cli.problems import CommandFailed
from odradek.config.broker.listeners import inter_broker_listener_name
from odradek.config.broker.quorum_addresses import HostAndPort
from odradek.config.settings import Settings
from odradek.storage.files.filesystem import RealFileSystem

if TYPE_CHECKING:
    from odradek.client.connection.core.address import Address
    from odradek.metadata.cluster import ClusterImage
    from odradek.metadata.delta import MetadataDelta
    from odradek.metadata.image import MetadataImage

log = logging.getLogger("odradek.cli")

_CLUSTER_ID: Final = "cluster.id"
_PEERS: Final = "peers"


@dataclass(frozen=True, slots=True)
class KnownCluster:
    """`peers` has the `host:port` of the other brokers."""

    cluster_id: str
    peers: tuple[str, ...]

    def addresses(self) -> list[Address]:
        # Loads the client package, which a node that starts alone does not need.
        from odradek.client.connection.core.address import parse_addresses

        return [address for peer in self.peers for address in parse_addresses(peer)]


def member_file_of(data: Path) -> Path:
    return data.parent / f"{data.name}.member"


def read_member_file(data: Path) -> KnownCluster | None:
    """The cluster of the machine with this data directory. Raises CommandFailed if the file is unreadable or incomplete."""
    path = member_file_of(data)
    if not path_exists(path):
        return None
    properties = read_properties_file(path).properties
    if not properties.get(_CLUSTER_ID) or _PEERS not in properties:
        raise CommandFailed(f"{path} does not specify {_CLUSTER_ID} and {_PEERS}", help_line="delete it, and start with --join")
    return KnownCluster(properties[_CLUSTER_ID], tuple(filter(None, properties[_PEERS].split(","))))


def write_member_file(data: Path, known: KnownCluster) -> None:
    """Store `known` durably. A failure is logged, because a node can run without the file."""
    path = member_file_of(data)
    content = f"{_CLUSTER_ID}={known.cluster_id}\n{_PEERS}={','.join(known.peers)}\n".encode()
    try:
        if not path_exists(path) or path.read_bytes() != content:
            RealFileSystem().replace(str(path), content, sync=True)
    except OSError as error:
        log.warning(
            "cannot record which cluster this machine belongs to",
            extra={
                "file": str(path),
                "reason": error.strerror,
                "help": (
                    "make the file's folder writable, or always start with --join; "
                    "otherwise this machine creates a new cluster after losing its disk"
                ),
            },
        )


def keep_member_file(data: Path, settings: Settings, local_ids: Collection[int], report: ReadyReport) -> None:
    """Update the file while the node of `report` runs. `local_ids` are the nodes whose directories are in `data`."""
    writer = _MemberFileWriter(data, report.cluster_id, inter_broker_listener_name(settings), local_ids)
    report.metadata.add(writer, reads_delta=False)


@final
class _MemberFileWriter:
    def __init__(self, data: Path, cluster_id: str, listener_name: str, local_ids: Collection[int]) -> None:
        # A running node has loaded this module, which the checks before a start do not need.
        from concurrent.futures import ThreadPoolExecutor

        self._data = data
        self._cluster_id = cluster_id
        self._listener_name = listener_name
        self._local_ids = local_ids
        self._cluster: ClusterImage | None = None
        # One thread keeps the writes in order, and off the event loop.
        self._writes = ThreadPoolExecutor(max_workers=1, thread_name_prefix="odradek-member-file")

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if image.cluster is self._cluster:
            return
        self._cluster = image.cluster
        others = [broker for node_id, broker in sorted(image.cluster.brokers.items()) if node_id not in self._local_ids]
        endpoints = [broker.listeners[self._listener_name] for broker in others if self._listener_name in broker.listeners]
        if others:
            peers = tuple(str(HostAndPort(endpoint.host, endpoint.port)) for endpoint in endpoints)
            self._writes.submit(write_member_file, self._data, KnownCluster(self._cluster_id, peers))
