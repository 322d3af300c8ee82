"""Stores which ACLs of the target a flow owns, as one record each in its progress topic.

The records have the form of Connect's source offsets, so MirrorMaker 2 and earlier releases ignore them.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import aclosing
from typing import Final, final

from odradek.base.errors import CorruptRecords
from odradek.client.producer.producer import Producer
from odradek.mirror.core.access import Ownership
from odradek.mirror.core.flow import Flow
from odradek.mirror.reading import whole_topic
from odradek.security.acl import Acl, AclOperation, Permission, ResourceKind

_CONNECTOR: Final = "OdradekMirrorAcls"
_KEY_START: Final = f'["{_CONNECTOR}",'.encode()


@final
class OwnedAcls:
    """Only the mirror that has the flow's transactional id writes the records, so it reads them once. The methods raise ClientError."""

    def __init__(self, flow: Flow) -> None:
        self._flow = flow
        self._owned: dict[Acl, Ownership] | None = None

    async def read(self) -> Mapping[Acl, Ownership]:
        if self._owned is None:
            owned: dict[Acl, Ownership] = {}
            async with aclosing(whole_topic(self._flow.target, self._flow.places_topic)) as blocks:
                async for records in blocks:
                    for record in records:
                        self._replay(owned, record.key or b"", record.value)
            self._owned = owned
        return self._owned

    async def store(self, changes: Mapping[Acl, Ownership | None]) -> None:
        """None releases an ACL. Call `read` first."""
        if not changes:
            return
        owned, self._owned = self._owned, None
        assert owned is not None
        records = {_key(entry): _value(ownership) for entry, ownership in changes.items()}
        settings = self._flow.target.producer({"client.id": "odradek-mirror"})
        settings.pop("transactional.id", None)
        async with Producer(settings=settings) as producer:
            for delivery in [producer.send(self._flow.places_topic, value, key=key) for key, value in records.items()]:
                await delivery
        for key, value in records.items():
            self._replay(owned, key, value)
        self._owned = owned

    def _replay(self, owned: dict[Acl, Ownership], key: bytes, value: bytes | None) -> None:
        if not key.startswith(_KEY_START):
            return
        try:
            fields = json.loads(key)[1]
            entry = Acl(
                resource=ResourceKind.TOPIC,
                name=fields["name"],
                principal=fields["principal"],
                host=fields["host"],
                operation=AclOperation[fields["operation"]],
                permission=Permission[fields["permission"]],
            )
            if value is None:
                owned.pop(entry, None)
            else:
                owned[entry] = Ownership(json.loads(value)["ownership"])
        except (ValueError, LookupError, TypeError) as error:
            raise CorruptRecords(f"a record of {self._flow.places_topic} is damaged: {error!r}") from error


def _key(entry: Acl) -> bytes:
    fields = {
        "name": entry.name,
        "principal": entry.principal,
        "host": entry.host,
        "operation": entry.operation.name,
        "permission": entry.permission.name,
    }
    return json.dumps([_CONNECTOR, fields], separators=(",", ":")).encode()


def _value(ownership: Ownership | None) -> bytes | None:
    return None if ownership is None else json.dumps({"ownership": ownership.value}).encode()
