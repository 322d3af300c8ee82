"""Counts the errors that a broker returns, by API and by topic."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.prometheus import COUNTER, Family, Metric, escaped
from odradek.protocol.api_keys import FETCH, PRODUCE
from odradek.protocol.apis import API_BY_KEY

ERRORS: Final = Metric(
    "kafka_network_requestmetrics_errors_total", ("request", "error"), "Error codes in responses, by API. NONE is not counted.", COUNTER
)
FAILED_PRODUCES: Final = Metric(
    "kafka_server_brokertopicmetrics_failedproducerequests_total", ("topic",), "Batches rejected as invalid or for a small ISR.", COUNTER
)
FAILED_FETCHES: Final = Metric(
    "kafka_server_brokertopicmetrics_failedfetchrequests_total", ("topic",), "Reads of a partition that failed unexpectedly.", COUNTER
)

# Kafka's per-topic counters omit the errors that it expects, such as a moved leader, an oversized batch or an offline disk
# (`ReplicaManager.appendToLocalLog` and `readFromLog`).
FAILURES: Final = {
    PRODUCE: frozenset(
        {
            ErrorCode.INVALID_PRODUCER_EPOCH,
            ErrorCode.INVALID_RECORD,
            ErrorCode.INVALID_TIMESTAMP,
            ErrorCode.NOT_ENOUGH_REPLICAS,
            ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
            ErrorCode.UNKNOWN_SERVER_ERROR,
        }
    ),
    FETCH: frozenset({ErrorCode.CORRUPT_MESSAGE, ErrorCode.UNKNOWN_SERVER_ERROR}),
}
_ERROR_NAMES: Final = {int(code): code.name for code in ErrorCode}


@final
class RequestErrors:
    def __init__(self) -> None:
        # These start at 0, so that a dashboard can tell "no errors" from "no data".
        self._by_api = Counter[tuple[int, int]]({(api_key, ErrorCode.UNKNOWN_SERVER_ERROR): 0 for api_key in FAILURES})
        self._by_topic = Counter[tuple[int, str]]()

    def count(self, api_key: int, code: int, topic: str | None) -> None:
        """An `ErrorListener`."""
        self._by_api[api_key, code] += 1
        if topic is not None and code in FAILURES[api_key]:
            self._by_topic[api_key, topic] += 1

    def families(self, topics: Collection[str]) -> Iterator[Family]:
        """`topics` are those with a replica on this node. The counts of other topics are discarded."""
        self._by_topic = Counter({key: count for key, count in self._by_topic.items() if key[1] in topics})
        yield ERRORS, [((API_BY_KEY[key].name, _ERROR_NAMES.get(code, str(code))), count) for (key, code), count in self._by_api.items()]
        for metric, api_key in ((FAILED_PRODUCES, PRODUCE), (FAILED_FETCHES, FETCH)):
            yield metric, [((escaped(topic),), self._by_topic[api_key, topic]) for topic in topics]
