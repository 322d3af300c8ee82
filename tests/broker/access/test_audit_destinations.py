"""What reaches the audit file and the audit topic, which do not depend on each other."""

import asyncio
import json

from odradek.base.clock import ManualClock
from odradek.broker.access import audit
from odradek.broker.access.permissions import Access
from odradek.config.broker.listeners import SecurityProtocol
from odradek.config.broker.own_settings import OWN_SETTINGS
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings
from odradek.security.acl import CLUSTER_NAME, AclOperation, ResourceKind
from odradek.security.audit import NOTABLE_MAX
from odradek.security.client_identity import ClientIdentity

IDENTITY = ClientIdentity(principal="User:anna", host="10.0.0.7", listener_name="CLIENTS", security_protocol=SecurityProtocol.SSL)


def test_markers_of_a_busy_broker_do_not_displace_denials(tmp_path):
    path = tmp_path / "audit.jsonl"
    settings = Settings.of({**BROKER_SETTINGS, **OWN_SETTINGS}, {"node.id": "1", "odradek.audit.file": str(path)})
    trail = audit.AuditTrail(settings, ManualClock(), None, None)
    broker_access, client_access = Access(frozenset({IDENTITY.principal}), False), Access(frozenset(), False)
    trail.watch(broker_access)
    trail.watch(client_access)

    for _ in range(2 * NOTABLE_MAX):
        broker_access.decide(IDENTITY, None, "WriteTxnMarkers", AclOperation.ALTER, ResourceKind.CLUSTER, CLUSTER_NAME)
    client_access.decide(IDENTITY, None, "Fetch", AclOperation.READ, ResourceKind.TOPIC, "orders")
    asyncio.run(trail.close())

    assert [json.loads(line)["request"] for line in path.read_text().splitlines()] == ["WriteTxnMarkers", "Fetch"]


def test_topic_gets_the_entries_when_the_file_cannot_be_written(tmp_path, monkeypatch):
    monkeypatch.setattr(audit, "PAUSE_S", 0)
    given = {"node.id": "1", "odradek.audit.file": str(tmp_path / "absent" / "audit.jsonl"), "odradek.audit.topic": "audit"}
    access = Access(frozenset(), False)

    async def first_published():
        published = asyncio.Queue()
        settings = Settings.of({**BROKER_SETTINGS, **OWN_SETTINGS}, given)
        trail = audit.AuditTrail(settings, ManualClock(), None, lambda topic, values: published.put(values))
        trail.watch(access)
        access.decide(IDENTITY, None, "Fetch", AclOperation.READ, ResourceKind.TOPIC, "orders")
        writing = asyncio.create_task(trail.run())
        try:
            return await asyncio.wait_for(published.get(), 30)
        finally:
            writing.cancel()

    assert b'"orders"' in asyncio.run(first_published())[0]
