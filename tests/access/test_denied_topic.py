"""A consumer that may use its group, but only one of its two topics."""

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.client import BrokerError, NewTopic, ResourceKind, TopicPartition
from odradek.client.blocking import Consumer, Producer
from tests.access.cluster import acl, secured_cluster
from tests.support.polling import wait_until

PARTITIONS = 12
ALLOWED, DENIED = TopicPartition("allowed", 0), [TopicPartition("denied", index) for index in range(PARTITIONS)]


@pytest.mark.parametrize("granted", [[], ["DESCRIBE"]], ids=["lookups fail", "fetches fail"])
def test_errors_do_not_starve_the_allowed_topic_and_a_grant_resumes_at_the_commit(tmp_path, granted):
    values, codes = [], set()

    def poll():
        try:
            values.extend(one.value for one in consumer.get_many(timeout_s=0.2))
        except BrokerError as error:
            codes.add(error.code)
        return values

    with secured_cluster(tmp_path) as cluster:
        cluster.admin.create_topics({"allowed": NewTopic(1), "denied": NewTopic(PARTITIONS)}).all()
        acls = [acl("reader", operation, "denied") for operation in granted]
        cluster.add_user("reader", acl("reader", "READ", "allowed"), acl("reader", "READ", "g", ResourceKind.GROUP), *acls)
        with Producer(settings=cluster.client("admin")) as producer, Consumer(settings=cluster.client("reader"), group_id="g") as consumer:
            producer.send("denied", "b", partition=0)
            producer.flush()
            wait_until(lambda: not any(cluster.admin.commit_offsets("g", {ALLOWED: 0, DENIED[0]: 0}).values()))
            consumer.assign([*DENIED, ALLOWED])
            wait_until(lambda: poll() or codes)
            producer.send("allowed", "a")
            assert wait_until(poll) == [b"a"]

            cluster.admin.acls.create({acl("reader", "READ", "denied")})
            wait_until(poll, accept=lambda found: found == [b"a", b"b"])
    assert codes == {ErrorCode.TOPIC_AUTHORIZATION_FAILED}
