"""Produce authorization: rejects the partitions that the client may not write, and passes the request on to `path`.

Decisions are cached by client and topic, so a request costs one lookup per topic.

mypyc compiles this module.
"""

from __future__ import annotations

from typing import final

from mypy_extensions import i64

from odradek.base.error_numbers import TOPIC_AUTHORIZATION_FAILED, TRANSACTIONAL_ID_AUTHORIZATION_FAILED
from odradek.broker.access.permissions import TRANSACTIONAL_ID, WRITE, Access
from odradek.broker.produce.path import ProducePath
from odradek.broker.produce.request import SOME_PARTS, ProduceFrame, has_transactional_batch, read_frame
from odradek.broker.requests.frame_path import FramePath
from odradek.net.frame_connection import FrameConnection
from odradek.protocol.field_versions import PRODUCE_TOPIC_ID_SINCE


@final
class GuardedProducePath(FramePath):
    """Wraps `path` with ACL checks."""

    __slots__ = ("_access", "_path")

    def __init__(self, path: ProducePath, access: Access) -> None:
        self._path = path
        self._access = access

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        """As `ProducePath.handle`."""
        self.take(connection, read_frame(data, start, end), data)
        return True

    def take(self, connection: FrameConnection, frame: ProduceFrame, data: bytes) -> None:
        """As `ProducePath.take`."""
        rights = self._access.of_topics(connection.identity)
        client_id = frame.client_id(data)
        is_by_id = frame.version >= PRODUCE_TOPIC_ID_SINCE
        topic_number: i64 = -1
        is_allowed = False
        for part in frame.parts:
            if part.topic_number != topic_number:
                topic_number = part.topic_number
                is_allowed = rights.may_write(part.topic, client_id, is_by_id)
            if not is_allowed:
                part.error_code = TOPIC_AUTHORIZATION_FAILED
                frame.refusal_code = SOME_PARTS
        if frame.transactional_id is not None and not self._may_write_transaction(connection, frame, data):
            for part in frame.parts:
                part.error_code = TRANSACTIONAL_ID_AUTHORIZATION_FAILED
        if frame.refusal_code != 0:
            for part in frame.parts:
                if part.error_code != 0:
                    # Drop the records, so that a rejected partition is not added to a transaction.
                    part.end = part.start
        self._path.take(connection, frame, data)

    def _may_write_transaction(self, connection: FrameConnection, frame: ProduceFrame, data: bytes) -> bool:
        """Check WRITE on the transactional id. A request without transactional batches needs no such ACL, even if it has an id."""
        name = frame.transactional_id
        if name is None or not has_transactional_batch(frame, data):
            return True
        is_allowed = self._access.decide(connection.identity, frame.client_id(data), "Produce", WRITE, TRANSACTIONAL_ID, name)
        if not is_allowed:
            frame.refusal_code = SOME_PARTS
        return is_allowed
