"""What the readers of a source's topics know when they get a transaction that lacks a change."""

import pytest

from odradek.changes.catalog import TableStatus
from odradek.changes.channels import default_transaction_topic
from odradek.connect.cdc.repair.cataloging import Cataloging
from tests.connect.cdc.catalog.test_table_catalog import registry as registry
from tests.connect.cdc.catalog.test_table_catalog import shop as shop
from tests.connect.cdc.catalog.test_table_catalog import worker as worker
from tests.connect.cdc.test_cdc_recovery import only_postgres
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers
from tests.support.polling import wait_until

pytestmark = [pytest.mark.timeout(240), only_postgres]


def test_catalog_shows_a_withheld_change_before_the_end_record_that_omits_it(shop, monkeypatch):
    async def publish_nothing(*_):
        """The source is slow between its sends."""

    shop.sql("CREATE TABLE small (id int PRIMARY KEY)", "CREATE TABLE large (id int PRIMARY KEY, note text)")
    shop.start(topic_creation_default_max_message_bytes="100000")
    shop.settled()
    assert shop.catalog().progress.timeline == 1
    monkeypatch.setattr(Cataloging, "before_send", publish_nothing)
    monkeypatch.setattr(Cataloging, "after_send", publish_nothing)
    shop.sql("BEGIN", "INSERT INTO small VALUES (1)", "INSERT INTO large VALUES (1, repeat('x', 200000))", "COMMIT")
    wait_until(lambda: any(b"END" in record.value for record in shop.records(default_transaction_topic(shop.name))))
    statuses = {table.name: table.status for table in shop.catalog().tables.values()}
    assert statuses == {"small": TableStatus.READY, "large": TableStatus.REPAIRING}
