"""A source creates a deleted topic again, although a change is already waiting for it."""

import pytest

from odradek.client.blocking import Admin
from tests.connect.cdc.repair.test_topic_repair import copies as copies
from tests.connect.cdc.repair.test_topic_repair import worker as worker
from tests.connect.cdc.test_cdc_recovery import only_postgres
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers
from tests.connect.cdc.test_cdc_recovery import shop as shop
from tests.support.polling import eventually

pytestmark = [pytest.mark.timeout(120), only_postgres]


@pytest.mark.parametrize(("repairs", "policy"), [("true", "compact"), ("false", "delete")])
def test_source_continues_when_a_change_precedes_its_check_of_a_deleted_topic(copies, repairs, policy):
    copies.start({"topic.repair": repairs, "topic.repair.check.interval.ms": "3600000", "topic.creation.default.retention.ms": "-1"})
    topic = copies.topic()
    with Admin(copies.bootstrap) as admin:
        admin.delete_topics([topic]).single()
        copies.sql("INSERT INTO t VALUES (30, 1)")
        eventually(lambda: len(admin.describe_topics([topic]).topics[topic].partitions), 3, timeout_s=60)
        settings = admin.topic_settings([topic], ["cleanup.policy", "retention.ms"]).single()
    assert {name: entry.value for name, entry in settings.items()} == {"cleanup.policy": policy, "retention.ms": "-1"}
    eventually(lambda: [30, 1] in copies.rows(), True)
    if repairs == "true":
        copies.assert_equal("t")
