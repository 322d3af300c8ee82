"""Sorts requests into lanes by their API. Each lane has a separate queue and time budget in every turn (`net.scheduler`)."""

from __future__ import annotations

from typing import Final

from odradek.protocol import api_keys as keys

# Queued requests are served in this order.
CLUSTER: Final = 0
HEARTBEATS: Final = 1
RECORDS: Final = 2
LOGINS: Final = 3
OTHER: Final = 4
# Records get a longer budget, because the appends and responses of one turn share their system calls.
BUDGETS_S: Final = (0.010, 0.002, 0.010, 0.002, 0.002)

_LOGIN_KEYS: Final = (keys.API_VERSIONS, keys.SASL_HANDSHAKE, keys.SASL_AUTHENTICATE)
_HEARTBEAT_KEYS: Final = (keys.HEARTBEAT, keys.CONSUMER_GROUP_HEARTBEAT, keys.SHARE_GROUP_HEARTBEAT, keys.STREAMS_GROUP_HEARTBEAT)
_RECORD_KEYS: Final = (
    *(keys.PRODUCE, keys.FETCH, keys.OFFSET_COMMIT),
    *(keys.ADD_PARTITIONS_TO_TXN, keys.ADD_OFFSETS_TO_TXN, keys.TXN_OFFSET_COMMIT, keys.END_TXN, keys.WRITE_TXN_MARKERS),
    *(keys.SHARE_FETCH, keys.SHARE_ACKNOWLEDGE, keys.WRITE_SHARE_GROUP_STATE),
)
_CLUSTER_KEYS: Final = (
    *(keys.FETCH, keys.FETCH_SNAPSHOT, keys.VOTE, keys.BEGIN_QUORUM_EPOCH, keys.END_QUORUM_EPOCH, keys.UPDATE_RAFT_VOTER),
    *(keys.BROKER_REGISTRATION, keys.CONTROLLER_REGISTRATION, keys.BROKER_HEARTBEAT, keys.ALTER_PARTITION),
)


def _client_lane(api_key: int) -> int:
    if api_key in _RECORD_KEYS:
        return RECORDS
    if api_key in _HEARTBEAT_KEYS:
        return HEARTBEATS
    return LOGINS if api_key in _LOGIN_KEYS else OTHER


# The lanes by the low byte of the API key. Connections to a controller listener, and those of followers, use the second table.
CLIENT_LANES: Final = bytes(map(_client_lane, range(256)))
NODE_LANES: Final = bytes(CLUSTER if key in _CLUSTER_KEYS or key in _LOGIN_KEYS else lane for key, lane in enumerate(CLIENT_LANES))
