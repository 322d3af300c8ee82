"""ShareFetch and ShareAcknowledge (KIP-932): sessions, acquisition, acknowledgements, locks, limits and transactions."""

import time

from odradek.config.resource_type import ResourceType
from odradek.protocol.messages import share_acknowledge, share_fetch
from odradek.protocol.messages.delete_records import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic
from odradek.protocol.messages.find_coordinator import FindCoordinatorRequest
from odradek.protocol.messages.incremental_alter_configs import AlterableConfig, AlterConfigsResource, IncrementalAlterConfigsRequest
from odradek.protocol.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from tests.support.polling import Deadline, wait_until
from tests.system.conformance.differential import transaction_requests as transactions
from tests.system.conformance.differential.scripts import OTHER_ID, batch, fill, make_topic, produce, script, settle, topic_id_of
from tests.system.conformance.differential.wire import Exchange
from tests.system.conformance.nodes import SHARING

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
# A fetch that is expected to get records returns as soon as it has them.
LONG_MS = 8_000


def share_script(function):
    return script(function, SHARING)


def prepare(exchange, *batch_sizes, partition_count=1, **settings):
    """Create a topic with these batches in partition 0, and a group that starts at its beginning. Returns the topic id."""
    topic = make_topic(exchange, partition_count=partition_count)
    fill(exchange, topic, [batch(*["x"] * size) for size in batch_sizes])
    settings = {"auto_offset_reset": "earliest", "isolation_level": "read_uncommitted", **settings}
    configs = [AlterableConfig(f"share.{name.replace('_', '.')}", 0, str(value)) for name, value in settings.items()]
    configs.append(AlterableConfig("errors.deadletterqueue.topic.name", 0, ""))
    # Kafka has no backoff, and rejects the setting.
    no_backoff = AlterConfigsResource(ResourceType.GROUP, topic, [AlterableConfig("share.redelivery.backoff.ms", 0, "0")])
    exchange.quietly(IncrementalAlterConfigsRequest([no_backoff]), 1)
    changed = exchange.quietly(IncrementalAlterConfigsRequest([AlterConfigsResource(ResourceType.GROUP, topic, configs)]), 1)
    assert changed.responses[0].error_code == 0, changed
    settle(exchange)
    # Within one metadata update, Kafka applies group configs after it has elected leaders. Only a second topic is in a later update.
    settle(exchange)
    epoch, deadline = 0, Deadline()
    while True:
        exchange.quietly(FindCoordinatorRequest(coordinator_keys=[topic]), 6)
        beat = ShareGroupHeartbeatRequest(topic, "member", epoch, subscribed_topic_names=[topic] if epoch == 0 else None)
        response = exchange.quietly(beat, 1)
        epoch = response.member_epoch if response.error_code == 0 else 0
        if response.assignment and response.assignment.topic_partitions:
            return topic_id_of(exchange, topic)
        assert deadline.is_ahead, response
        time.sleep(0.05)


class Member:
    """A member with its own connection, which keeps track of its session epoch. Acknowledgements are (first, last, type, ...)."""

    def __init__(self, exchange, name, topic_id, version=2):
        self.exchange = exchange.another()
        self.name = name
        self.topic_id = topic_id
        self.version = version
        self.epoch = 0

    def _take_epoch(self, epoch):
        if epoch is None:
            epoch, self.epoch = self.epoch, self.epoch + 1
        return epoch

    def request(self, *acknowledgements, epoch=None, partitions=(0,), **fields):
        batches = [share_fetch.AcknowledgementBatch(first, last, list(types)) for first, last, *types in acknowledgements]
        topics = [share_fetch.FetchTopic(self.topic_id, [share_fetch.FetchPartition(index, batches) for index in partitions])]
        defaults = {"max_wait_ms": LONG_MS, "min_bytes": 1, "max_records": 500, "batch_size": 500, "topics": topics if partitions else []}
        return share_fetch.ShareFetchRequest(self.exchange.topic, self.name, self._take_epoch(epoch), **defaults | fields)

    def fetch(self, label, *acknowledgements, **fields):
        return self.exchange.ask(f"{self.name}: {label}", self.request(*acknowledgements, **fields), self.version)

    def poll(self, label, *acknowledgements, **fields):
        """A fetch that is expected to get no records."""
        return self.fetch(label, *acknowledgements, **{"max_wait_ms": 50, **fields})

    def fetch_released(self, label):
        """Fetch the records of a session that has ended. Kafka returns nothing while it releases them in the background."""
        response = wait_until(
            lambda: self.exchange.quietly(self.request(max_wait_ms=200), self.version),
            label,
            accept=lambda found: found.error_code or any(it.acquired_records for topic in found.responses for it in topic.partitions),
        )
        self.exchange.note(f"{self.name}: {label}", response, self.version)

    def acknowledge(self, label, *acknowledgements, epoch=None, partition=0, **fields):
        batches = [share_acknowledge.AcknowledgementBatch(first, last, list(types)) for first, last, *types in acknowledgements]
        topics = [share_acknowledge.AcknowledgeTopic(self.topic_id, [share_acknowledge.AcknowledgePartition(partition, batches)])]
        request = share_acknowledge.ShareAcknowledgeRequest(
            self.exchange.topic, self.name, self._take_epoch(epoch), topics=topics, **fields
        )
        response = self.exchange.ask(f"{self.name}: {label}", request, self.version)
        # The notation hides `error_message`, which here distinguishes several causes of one error code.
        messages = [it.error_message for topic in response.responses for it in topic.partitions if it.error_message]
        self.exchange.transcript.extend(f"    {message}" for message in messages)


@share_script
def share_records_are_accepted_released_and_rejected(exchange: Exchange) -> None:
    topic = prepare(exchange, 3, 3, 4, 2)
    a, b = Member(exchange, "a", topic), Member(exchange, "b", topic, version=1)
    a.fetch("gets whole batches", max_records=4)
    b.fetch("gets the next ones, split by the batch size", batch_size=2)
    b.poll("gets nothing more")
    b.acknowledge("accepts records of a", (0, 5, ACCEPT))
    a.acknowledge("uses one type for each offset", (0, 5, ACCEPT, RELEASE, RELEASE, REJECT, GAP, RELEASE))
    a.acknowledge("accepts below the start offset", (0, 0, ACCEPT))
    a.acknowledge("accepts a released record", (1, 1, ACCEPT))
    b.acknowledge("accepts past the end", (10, 12, ACCEPT))
    b.acknowledge("accepts after the end", (20, 21, ACCEPT))
    b.acknowledge("has a valid and an invalid batch", (6, 9, ACCEPT), (10, 12, ACCEPT))
    b.acknowledge("releases a whole batch", (10, 11, RELEASE))
    b.acknowledge("releases it again", (10, 11, RELEASE))
    b.fetch("gets the released records")
    a.acknowledge("accepts one of them", (1, 1, ACCEPT))
    b.poll("accepts everything in a fetch", (1, 2, ACCEPT), (5, 11, ACCEPT))
    b.acknowledge("accepts when nothing is in flight", (12, 12, ACCEPT))
    a.exchange.ask_later("a: waits for an append", a.request(), 2)
    fill(exchange, exchange.topic, [batch("y")])
    a.exchange.hear()


@share_script
def share_acknowledgements_are_validated(exchange: Exchange) -> None:
    topic = prepare(exchange, 10, partition_count=2)
    a = Member(exchange, "a", topic)
    a.fetch("gets the records")
    a.acknowledge("reversed range", (3, 2, ACCEPT))
    a.acknowledge("descending batches", (3, 4, ACCEPT), (1, 2, ACCEPT))
    a.acknowledge("batches that share an offset", (1, 2, ACCEPT), (2, 3, ACCEPT))
    a.acknowledge("no type", (1, 2))
    a.acknowledge("too few types", (1, 3, ACCEPT, ACCEPT))
    a.acknowledge("unknown type", (1, 1, 5))
    a.acknowledge("negative type", (1, 1, -1))
    a.acknowledge("renewal without the flag", (1, 1, RENEW))
    a.acknowledge("no batches")
    a.acknowledge("partition that was never fetched", (0, 0, ACCEPT), partition=1)
    a.acknowledge("partition that does not exist", (0, 0, ACCEPT), partition=7)
    a.poll("invalid acknowledgement in a fetch", (3, 2, ACCEPT))
    a.poll("acknowledgement past the end in a fetch", (9, 10, ACCEPT))
    a.acknowledge("renews and accepts", (0, 1, RENEW, ACCEPT), is_renew_ack=True)
    a.fetch("renews in a fetch that wants records", (0, 0, RENEW), is_renew_ack=True, epoch=a.epoch)
    a.fetch("renews in a fetch", (0, 0, RENEW), is_renew_ack=True, max_bytes=0, min_bytes=0, max_records=0, max_wait_ms=0)
    a.topic_id = OTHER_ID
    a.acknowledge("unknown topic", (0, 0, ACCEPT))


@share_script
def share_sessions_follow_their_epochs(exchange: Exchange) -> None:
    topic = prepare(exchange, 2, partition_count=2, renew_acknowledge_enable="false")
    a, b = Member(exchange, "a", topic), Member(exchange, "b", topic)
    a.poll("continues without a session", epoch=1)
    a.poll("closes without a session", epoch=-1)
    a.acknowledge("acknowledges without a session", epoch=1)
    a.acknowledge("opens with ShareAcknowledge", epoch=0)
    a.poll("opens with acknowledgements", (0, 0, ACCEPT), epoch=0)
    for name in ("", "m" * 37):
        Member(exchange, name, topic).poll("has an invalid member id")
    exchange.ask("no group id", share_fetch.ShareFetchRequest(None, "a"), 2)
    a.fetch("opens")
    a.acknowledge("renews although that is disabled", (0, 1, RENEW), is_renew_ack=True)
    a.poll("skips an epoch", epoch=7)
    a.acknowledge("repeats an epoch", epoch=1)
    a.poll("lists no partition", partitions=())
    a.poll("adds a partition that does not exist", partitions=(9,))
    a.poll("gets its error again", partitions=())
    a.poll("forgets it", partitions=(), forgotten_topics_data=[share_fetch.ForgottenTopic(topic, [9])])
    a.poll("wants no records", max_records=0)
    a.epoch = 0
    a.poll("opens again and keeps its locks")
    b.poll("opens")
    a.poll("closes with a fetch", (0, 0, ACCEPT), epoch=-1)
    a.poll("continues the closed session", epoch=1)
    b.fetch_released("gets what a had left")
    a.epoch = 0
    a.poll("opens again")
    b.acknowledge("closes", epoch=-1)
    a.fetch_released("gets what b had left")
    b.epoch = 0
    b.poll("opens again")
    a.exchange.disconnect()
    b.fetch_released("gets the record after a has disconnected")
    a.poll("continues on a new connection")
    Member(exchange, "c", OTHER_ID).poll("fetches an unknown topic")


@share_script
def share_records_are_isolated_before_the_delivery_limit(exchange: Exchange) -> None:
    topic = prepare(exchange, 8)
    a = Member(exchange, "a", topic)
    expected_deliveries = 13
    for number in range(24):
        response = a.fetch("fetches", max_wait_ms=LONG_MS if number < expected_deliveries else 50)
        acquired = [it for topic in response.responses for partition in topic.partitions for it in partition.acquired_records]
        if not acquired:
            break
        a.acknowledge("releases", *[(it.first_offset, it.last_offset, RELEASE) for it in acquired])


@share_script
def share_fetches_respect_record_and_byte_limits(exchange: Exchange) -> None:
    topic = prepare(exchange, 10, 10, 10, 60, 30, 10, 10, partition_max_record_locks=100)
    a, b = Member(exchange, "a", topic), Member(exchange, "b", topic)
    a.fetch("gets exactly three", max_records=3, share_acquire_mode=1)
    b.fetch("gets exactly twelve", max_records=12, share_acquire_mode=1)
    a.fetch("gets the rest of the batch", max_records=1)
    a.fetch("gets one batch that exceeds its byte limit", max_bytes=1)
    a.fetch("exceeds the in-flight limit by part of a batch")
    b.poll("finds the in-flight limit reached")
    b.acknowledge("releases", (3, 14, RELEASE))
    b.fetch("gets two of them again", max_records=2, share_acquire_mode=1)
    b.fetch("gets the others again")
    b.acknowledge("accepts", (3, 14, ACCEPT))
    a.acknowledge("accepts", (0, 2, ACCEPT), (15, 29, ACCEPT))
    b.fetch("gets what fits")
    a.acknowledge("accepts the rest", (30, 119, ACCEPT))
    b.fetch("gets less than its minimum after the wait", min_bytes=100_000, max_wait_ms=100)


@share_script
def share_locks_expire(exchange: Exchange) -> None:
    topic = prepare(exchange, 3, record_lock_duration_ms=1000, delivery_count_limit=2)
    a, b = Member(exchange, "a", topic), Member(exchange, "b", topic)
    a.fetch("gets the records")
    b.fetch("gets them when the lock expires")
    a.acknowledge("accepts too late", (0, 2, ACCEPT))
    a.poll("waits while the last attempt expires", max_wait_ms=1_500)
    fill(exchange, exchange.topic, [batch("y")])
    a.fetch("gets only the new record")


@share_script
def share_groups_start_at_the_log_start(exchange: Exchange) -> None:
    topic = prepare(exchange, 4, 4)
    exchange.quietly(DeleteRecordsRequest([DeleteRecordsTopic(exchange.topic, [DeleteRecordsPartition(0, 2)])], 5_000), 2)
    Member(exchange, "a", topic).fetch("starts inside a batch")


def _read_transactions(exchange, isolation_level):
    transactions.await_transaction_coordinator(exchange)
    topic, name = prepare(exchange, 2, isolation_level=isolation_level), exchange.topic
    producer = transactions.begun(exchange, name)
    for sequence, state in ((0, "CompleteAbort"), (2, "CompleteCommit"), (4, "")):
        exchange.quietly(transactions.add(name, producer, (name, 0)), 3)
        exchange.quietly(produce(name, transactions.batch_of(producer, sequence, "a", "b"), transactional_id=name), 9)
        if state:
            exchange.quietly(transactions.end(name, producer, is_commit=state == "CompleteCommit"), 3)
            exchange.ask_until("DescribeTransactions", transactions.describe(name), 0, f"transaction_state={state}")
    a = Member(exchange, "a", topic)
    a.fetch("fetches an aborted, a committed and an open transaction")
    a.acknowledge("accepts the aborted records", (2, 3, ACCEPT))
    a.acknowledge("reports the markers as gaps", (4, 7, GAP, ACCEPT, ACCEPT, GAP))


@share_script
def share_groups_read_committed(exchange: Exchange) -> None:
    _read_transactions(exchange, "read_committed")


@share_script
def share_groups_read_uncommitted(exchange: Exchange) -> None:
    _read_transactions(exchange, "read_uncommitted")
