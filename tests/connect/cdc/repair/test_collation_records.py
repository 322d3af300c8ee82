"""When a source examines the collations of its tables."""

import pytest

from odradek.changes.catalog import CatalogCollation, CatalogTable, TableStatus
from odradek.connect.cdc.repair import collations
from odradek.connect.cdc.repair.collations import CollationRecords
from odradek.connect.plugin.errors import ConnectError

pytestmark = pytest.mark.anyio

TABLES = [CatalogTable("public", "users", "users", TableStatus.READY, source_types={"": "en_US.utf8", "code": "text collate C"})]
DESCRIPTION = CatalogCollation("en_US.utf8", order="order")


class Capture:
    def __init__(self):
        self.connection_count, self.examined, self.error = 1, [], None

    def examine_collations(self, names, known):
        self.examined += names
        if self.error:
            raise self.error
        return [] if known else [DESCRIPTION]


@pytest.fixture
def capture():
    return Capture()


async def test_collation_is_checked_once_for_each_connection(capture):
    records, published = CollationRecords(capture, str), {DESCRIPTION.name: DESCRIPTION}
    assert await records.changed(TABLES, {}) == [DESCRIPTION]
    assert await records.changed(TABLES, published) == []
    assert (capture.examined, records.is_due) == (["en_US.utf8"], False)

    capture.connection_count += 1
    assert records.is_due
    await records.changed(TABLES, published)
    assert (capture.examined, records.is_due) == (["en_US.utf8"] * 2, False)


async def test_failure_does_not_stop_the_source_and_is_retried(capture, monkeypatch, caplog):
    monkeypatch.setattr(collations, "RETRY_S", 0)
    records, capture.error = CollationRecords(capture, str), ConnectError("too many connections")
    assert await records.changed(TABLES, {}) == []
    assert "cannot examine its collations" in caplog.text

    capture.error = None
    assert records.is_due
    assert await records.changed(TABLES, {}) == [DESCRIPTION]
