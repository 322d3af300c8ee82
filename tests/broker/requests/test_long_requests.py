"""Large requests run in slices, and get the response that they would get without them. Function calls take the place of time."""

import logging
import re
import sys
import urllib.request
from contextlib import closing

import pytest

from odradek.base.clock import ManualClock
from odradek.broker.metrics.address import MetricsAddress
from odradek.broker.metrics.overruns import LOG_INTERVAL_MS, Overruns
from odradek.broker.requests.frame_path import LARGE_REQUEST_SIZE_MIN
from odradek.net.scheduler import RequestOrigin
from odradek.protocol import apis
from odradek.records.record import Record
from odradek.security.acl import AclOperation, ResourceKind
from odradek.storage.files.filesystem import RealFileSystem
from tests.broker.test_spare_memory import left_to_the_collector
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import wait_until
from tests.system.generated_requests.messages import APIS, Labels, build

NAMES = [f"topic-with-a-name-that-makes-the-requests-large-{number:04}" for number in range(600)]
DENIED = NAMES[7]
CALL_S = 0.00001
SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
    "offsets.topic.num.partitions": "1",
}
# By API: the request for some topics or groups, and the array of its results.
REQUESTS = {
    "Metadata": (lambda names: {"topics": [{"name": it} for it in names]}, "topics"),
    "DescribeTopicPartitions": (lambda names: {"topics": [{"name": it} for it in names]}, "topics"),
    "ListOffsets": (lambda names: {"replica_id": -1, "topics": [{"name": it, "partitions": [{"timestamp": 5}]} for it in names]}, "topics"),
    "OffsetForLeaderEpoch": (lambda names: {"topics": [{"topic": it, "partitions": [{}]} for it in names]}, "topics"),
    "DescribeProducers": (lambda names: {"topics": [{"name": it, "partition_indexes": [0]} for it in names]}, "topics"),
    "DescribeConfigs": (
        lambda names: {"resources": [{"resource_type": 2, "resource_name": it, "configuration_keys": ["retention.ms"]} for it in names]},
        "results",
    ),
    "DescribeGroups": (lambda names: {"groups": names}, "groups"),
    "CreatePartitions": (
        lambda names: {
            "topics": [{"name": it, "count": 2, "assignments": None} for it in names],
            "timeout_ms": 60_000,
            "validate_only": True,
        },
        "results",
    ),
}


class CountedNode(NodeInProcess):
    """`turns` has the function calls of each pass of the event loop."""

    def __init__(self, directory):
        self.now_s, self.call_s, self.turns = 0.0, CALL_S, [0]
        super().__init__(
            SETTINGS | {"log.dirs": str(directory)},
            RealFileSystem(),
            metrics=MetricsAddress("127.0.0.1", 0),
            budget_clock=lambda: self.now_s,
        )

    def _on_event(self, frame, event, _):
        if event == "call":
            self.now_s += self.call_s
            self.turns[-1] += 1
            if frame.f_code.co_name == "select":
                self.turns.append(0)

    def call(self, api, request):
        version = APIS[api].version_max
        with closing(self.client()) as client:
            return client.request(build(api, version, request, Labels()), apis.response_type(APIS[api].key), version)

    def call_counted(self, api, request, call_s=CALL_S):
        self.call_s, self.turns = call_s, [0]
        self._loop.call_soon_threadsafe(sys.setprofile, self._on_event)
        try:
            return self.call(api, request)
        finally:
            self._loop.call_soon_threadsafe(sys.setprofile, None)

    def deny(self, topic):
        acl = {"resource_type": ResourceKind.TOPIC, "resource_name": topic, "principal": "User:*", "host": "*"}
        assert (
            not self.call("CreateAcls", {"creations": [acl | {"operation": AclOperation.ALL, "permission_type": 2}]}).results[0].error_code
        )

    def create(self, names):
        topics = [
            {"name": it, "num_partitions": 1, "replication_factor": 1, "configs": [{"name": "retention.ms", "value": f"9999999{it[-1]}"}]}
            for it in names
        ]
        assert not any(it.error_code for it in self.call("CreateTopics", {"topics": topics}).topics)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with CountedNode(tmp_path_factory.mktemp("data")) as node:
        node.create(NAMES)
        node.deny(DENIED)
        yield node


@pytest.mark.parametrize("api", REQUESTS)
def test_large_request_takes_many_short_turns_and_equals_its_small_parts(node, api):
    request_of, results = REQUESTS[api]
    expected = [it for first in range(0, len(NAMES), 10) for it in getattr(node.call(api, request_of(NAMES[first : first + 10])), results)]

    response = node.call_counted(api, request_of(NAMES))

    assert sorted(map(repr, getattr(response, results))) == sorted(map(repr, expected))
    assert max(node.turns) < sum(node.turns) / 4


def test_cached_list_of_all_topics_follows_topics_and_acls(node):
    def listed():
        return {topic.name for topic in node.call_counted("Metadata", {"topics": None}).topics if not topic.is_internal}

    visible = set(NAMES) - {DENIED}
    assert listed() == listed() == visible
    node.create(["late-1"])
    assert listed() == visible | {"late-1"}
    node.deny("late-1")
    assert listed() == visible


def test_repeated_item_of_a_large_change_is_still_rejected(node):
    results = node.call("CreatePartitions", REQUESTS["CreatePartitions"][0]([*NAMES[10:200], NAMES[10]])).results

    assert {it.name for it in results if it.error_code} == {NAMES[10]}


def test_malformed_large_request_closes_its_connection(node):
    with closing(node.client()) as client:
        client.send_raw(bytes([0, 3, 0, 1, 0, 0, 0, 1, 0, 0]) + b"\x7f" * LARGE_REQUEST_SIZE_MIN)
        assert client.is_closed_by_peer()


def test_failure_of_the_decoding_thread_closes_the_connection(node, monkeypatch):
    monkeypatch.setattr(apis.request_type(APIS["Metadata"].key), "decode", lambda *_: 1 / 0)

    with pytest.raises(ConnectionError):
        node.call("Metadata", REQUESTS["Metadata"][0](NAMES))


def test_deleted_files_groups_and_sessions_are_freed_without_a_collection(node):
    group = {"group_id": "short-lived", "member_id": "a"}
    node.call("FindCoordinator", {"coordinator_keys": ["short-lived"]})
    wait_until(lambda: not node.call("OffsetFetch", {"groups": [{"group_id": "short-lived"}]}).groups[0].error_code)
    with left_to_the_collector() as names:
        node.create(["short-lived-1"])
        topic = {"topic_id": node.call("Metadata", {"topics": [{"name": "short-lived-1"}]}).topics[0].topic_id}
        batch = {"records": [Record(0, 1, None, b"x")]}
        node.call("Produce", {"acks": -1, "timeout_ms": 60_000, "topic_data": [topic | {"partition_data": [{"records": [batch]}]}]})
        fetched = node.call("Fetch", {"session_epoch": 0, "topics": [topic | {"partitions": [{"partition_max_bytes": 1000}]}]})
        assert fetched.responses[0].partitions[0].records
        node.call("Fetch", {"session_id": fetched.session_id, "session_epoch": -1})
        node.call(
            "ConsumerGroupHeartbeat", group | {"rebalance_timeout_ms": 1, "subscribed_topic_regex": "short.*", "topic_partitions": []}
        )
        node.call("ConsumerGroupHeartbeat", group | {"member_epoch": -1})
        assert not node.call("DeleteGroups", {"groups_names": ["short-lived"]}).results[0].error_code
        assert not node.call("DeleteTopics", {"topics": [topic | {"name": None}], "timeout_ms": 60_000}).responses[0].error_code
        node.call_counted("Metadata", REQUESTS["Metadata"][0](NAMES))

    # A deleted log's tail and writer do form a cycle, without open files. `FrozenGarbage` bounds those.
    assert not [name for name in names if re.search("RealFile|^Partition|Log$|Session|Group|Member|Connection|Request|Response", name)]


def test_overrun_is_logged_with_its_api_and_client_and_counted(node, caplog):
    with caplog.at_level(logging.INFO, "odradek.broker.metrics.overruns"):
        node.call_counted("DescribeCluster", {}, call_s=1000.0)

    assert ("DescribeCluster", "wire-client", "User:ANONYMOUS") in [
        (it.api, it.client_id, it.principal) for it in caplog.records if hasattr(it, "request_ms")
    ]
    with urllib.request.urlopen(node.report.metrics_address) as page:
        assert 'odradek_turn_overruns_total{request="DescribeCluster"} 1' in page.read().decode()


def test_overrun_log_is_rate_limited_except_for_much_longer_turns(caplog):
    clock = ManualClock()
    overruns = Overruns(clock)
    with caplog.at_level(logging.INFO, "odradek.broker.metrics.overruns"):
        for duration_s in (0.06, 0.07, 0.1, 3.0, 0.06):
            overruns.record(duration_s, RequestOrigin(3, "a", "host:1", "User:a"), 0.05)
        clock.advance(LOG_INTERVAL_MS)
        overruns.record(0.05, None, 0)

    assert [(it.duration_ms, it.api, it.suppressed) for it in caplog.records] == [(60, "Metadata", 0), (3000, "none", 2), (50, "none", 1)]
