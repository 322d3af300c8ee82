"""No error of the group and transaction coordinators goes without a test case that names the requests that get it.

Two lists are held against the tables of refusals: the errors that Kafka documents for each API (`DOCUMENTED`), and those that our own
sources name. A new error in either makes this fail until a case is there.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.protocol.apis import API_BY_KEY
from tests.broker.handlers import test_coordinator_refusals
from tests.coordinator.group.classic import test_group_refusals
from tests.coordinator.group.consumer import test_consumer_refusals
from tests.coordinator.group.offsets import test_offset_refusals
from tests.coordinator.transaction import test_transaction_refusals

PROJECT: Final = Path(__file__).resolve().parents[2]
CASES: Final = [
    case
    for module in (
        test_group_refusals,
        test_consumer_refusals,
        test_offset_refusals,
        test_transaction_refusals,
        test_coordinator_refusals,
    )
    for case in module.CASES
]
_UNAVAILABLE: Final = ("COORDINATOR_NOT_AVAILABLE", "COORDINATOR_LOAD_IN_PROGRESS", "NOT_COORDINATOR")

# By API, what the comments of Kafka's `*Response` classes and schemas say, and what its coordinators return beyond that. Errors of
# authorization are left out: without an authorizer nobody gets them, as in Kafka.
DOCUMENTED: Final[dict[str, str]] = {
    "JoinGroup": "INCONSISTENT_GROUP_PROTOCOL UNKNOWN_MEMBER_ID INVALID_SESSION_TIMEOUT INVALID_GROUP_ID MEMBER_ID_REQUIRED "
    "GROUP_MAX_SIZE_REACHED FENCED_INSTANCE_ID REBALANCE_IN_PROGRESS UNKNOWN_SERVER_ERROR",
    "SyncGroup": "ILLEGAL_GENERATION UNKNOWN_MEMBER_ID REBALANCE_IN_PROGRESS INVALID_GROUP_ID FENCED_INSTANCE_ID "
    "INCONSISTENT_GROUP_PROTOCOL",
    "Heartbeat": "ILLEGAL_GENERATION UNKNOWN_MEMBER_ID REBALANCE_IN_PROGRESS INVALID_GROUP_ID FENCED_INSTANCE_ID",
    "LeaveGroup": "UNKNOWN_MEMBER_ID FENCED_INSTANCE_ID INVALID_GROUP_ID",
    "OffsetCommit": "UNKNOWN_MEMBER_ID ILLEGAL_GENERATION FENCED_INSTANCE_ID REBALANCE_IN_PROGRESS OFFSET_METADATA_TOO_LARGE "
    "GROUP_ID_NOT_FOUND STALE_MEMBER_EPOCH UNKNOWN_TOPIC_OR_PARTITION UNKNOWN_TOPIC_ID UNSUPPORTED_VERSION",
    "OffsetFetch": "UNKNOWN_MEMBER_ID STALE_MEMBER_EPOCH UNSTABLE_OFFSET_COMMIT UNKNOWN_TOPIC_ID",
    "OffsetDelete": "INVALID_GROUP_ID GROUP_ID_NOT_FOUND NON_EMPTY_GROUP GROUP_SUBSCRIBED_TO_TOPIC UNKNOWN_TOPIC_OR_PARTITION",
    "DescribeGroups": "GROUP_ID_NOT_FOUND",
    "ListGroups": "",
    "DeleteGroups": "GROUP_ID_NOT_FOUND NON_EMPTY_GROUP",
    "ConsumerGroupHeartbeat": "INVALID_REQUEST UNKNOWN_MEMBER_ID FENCED_MEMBER_EPOCH UNRELEASED_INSTANCE_ID FENCED_INSTANCE_ID "
    "UNSUPPORTED_ASSIGNOR INVALID_REGULAR_EXPRESSION GROUP_MAX_SIZE_REACHED GROUP_ID_NOT_FOUND",
    "ConsumerGroupDescribe": "GROUP_ID_NOT_FOUND INVALID_GROUP_ID",
    "InitProducerId": "INVALID_REQUEST PRODUCER_FENCED INVALID_PRODUCER_EPOCH INVALID_TRANSACTION_TIMEOUT CONCURRENT_TRANSACTIONS",
    "AddPartitionsToTxn": "INVALID_REQUEST INVALID_PRODUCER_ID_MAPPING PRODUCER_FENCED INVALID_PRODUCER_EPOCH CONCURRENT_TRANSACTIONS "
    "TRANSACTION_ABORTABLE UNKNOWN_TOPIC_OR_PARTITION",
    "AddOffsetsToTxn": "PRODUCER_FENCED INVALID_PRODUCER_EPOCH",
    "TxnOffsetCommit": "UNKNOWN_MEMBER_ID ILLEGAL_GENERATION INVALID_GROUP_ID OFFSET_METADATA_TOO_LARGE INVALID_PRODUCER_EPOCH "
    "INVALID_TXN_STATE TRANSACTION_ABORTABLE UNKNOWN_TOPIC_OR_PARTITION",
    "EndTxn": "INVALID_REQUEST INVALID_PRODUCER_ID_MAPPING PRODUCER_FENCED INVALID_PRODUCER_EPOCH INVALID_TXN_STATE "
    "CONCURRENT_TRANSACTIONS",
    "ListTransactions": "INVALID_REGULAR_EXPRESSION",
    "DescribeTransactions": "INVALID_REQUEST TRANSACTIONAL_ID_NOT_FOUND",
}
# Errors that an API replaces with another result.
_REPLACED: Final = {"Heartbeat": "COORDINATOR_LOAD_IN_PROGRESS", "OffsetFetch": "COORDINATOR_NOT_AVAILABLE"}
# Errors of APIs that do not go to a coordinator, and of the one that finds it.
OTHERS: Final[dict[str, str]] = {
    "FindCoordinator": "INVALID_REQUEST COORDINATOR_NOT_AVAILABLE",
    "WriteTxnMarkers": "UNKNOWN_TOPIC_OR_PARTITION INVALID_PRODUCER_EPOCH",
    "DescribeProducers": "UNKNOWN_TOPIC_OR_PARTITION INVALID_TOPIC_EXCEPTION",
}
SOURCES: Final = (
    *sorted((PROJECT / "src/odradek/coordinator").rglob("*.py")),
    *(
        PROJECT / "src/odradek/broker/handlers" / f"{entry.module}.py"
        for entry in API_BY_KEY.values()
        if entry.name in (*DOCUMENTED, *OTHERS)
    ),
)
# Errors that our sources name and that no request to a coordinator gets by itself, each with the test that shows it.
_RIGHTS: Final = ("tests/system/conformance/test_rights.py", "test_clients_are_refused_what_apache_kafka_refuses_them")
_SHARE_STATE: Final = ("tests/broker/share_state/test_share_groups.py", "test_share_state_rpcs")
SHOWN_ELSEWHERE: Final = {
    "FENCED_LEADER_EPOCH": _SHARE_STATE,
    "FENCED_STATE_EPOCH": _SHARE_STATE,
    "CLUSTER_AUTHORIZATION_FAILED": _RIGHTS,
    "GROUP_AUTHORIZATION_FAILED": _RIGHTS,
    "TOPIC_AUTHORIZATION_FAILED": _RIGHTS,
    "NETWORK_EXCEPTION": (
        "tests/broker/handlers/test_transactional_commit_errors.py",
        "test_errors_of_the_transaction_are_said_in_words_that_the_producer_knows",
    ),
    "STREAMS_INVALID_TOPOLOGY": (
        "tests/coordinator/group/streams/test_streams_groups.py",
        "test_malformed_or_oversized_topology_creates_no_group",
    ),
    "STREAMS_TOPOLOGY_DESCRIPTION_UPDATE_FAILED": (
        "tests/coordinator/group/streams/test_streams_groups.py",
        "test_description_is_requested_at_growing_intervals_and_not_after_one_was_too_large",
    ),
    "OPERATION_NOT_ATTEMPTED": (
        "tests/broker/handlers/test_coordinator_refusals.py",
        "test_partition_that_exists_is_not_attempted_where_another_does_not",
    ),
}


@pytest.mark.parametrize("api", [*DOCUMENTED, *OTHERS])
def test_every_documented_error_has_a_case(api: str) -> None:
    documented = set((DOCUMENTED | OTHERS)[api].split()) | (set(_UNAVAILABLE) if api in DOCUMENTED else set())
    if api in _REPLACED:
        documented.discard(_REPLACED[api])

    assert documented <= {code.name for code in ErrorCode}, "an error that does not exist"
    assert documented - {case.code.name for case in CASES if case.api == api} == set()


def test_every_error_that_the_sources_name_has_a_case() -> None:
    named = {name for path in SOURCES for name in re.findall(r"ErrorCode\.([A-Z_]+)", path.read_text(encoding="utf-8"))} - {"NONE"}
    assert len(named) > 30, "the sources are not where they were"

    assert named - {case.code.name for case in CASES} - set(SHOWN_ELSEWHERE) == set()


def test_tests_named_for_other_errors_exist() -> None:
    for path, test in SHOWN_ELSEWHERE.values():
        assert f"def {test}(" in (PROJECT / path).read_text(encoding="utf-8")


def test_every_case_names_an_existing_api() -> None:
    assert {case.api for case in CASES} <= {entry.name for entry in API_BY_KEY.values()}
    assert {case.api for case in CASES} == set(DOCUMENTED) | set(OTHERS)


def test_every_api_is_spoken_in_the_conversations_with_kafka() -> None:
    scripts = "".join(path.read_text(encoding="utf-8") for path in (PROJECT / "tests/system/conformance/differential").glob("*.py"))

    assert [api for api in (*DOCUMENTED, *OTHERS) if f"{api}Request" not in scripts] == []
