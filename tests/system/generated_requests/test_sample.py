"""One sequence of each profile against Apache Kafka, on one broker. `make generated-requests` runs the long comparison."""

import asyncio
import sys
from pathlib import Path

import pytest

from tests.support.reference_kafka import missing_reason
from tests.system.generated_requests.comparison import EVENTS, Comparison
from tests.system.generated_requests.differences import Difference, compare
from tests.system.generated_requests.profiles import PROFILES
from tests.system.generated_requests.report import Report


@pytest.mark.timeout(400)
def test_responses_differ_only_as_listed(tmp_path):
    if reason := missing_reason():
        pytest.skip(reason)
    report = Report()
    comparison = Comparison(tmp_path, Path(sys.executable).with_name("odradek"), 1, report, has_authorizer=True)

    asyncio.run(comparison.run([EVENTS.index("features")], range(len(PROFILES))))

    report.write_examples(tmp_path)
    assert not report.unlisted, f"{report.findings()}\nThe examples are in {tmp_path}"
    assert report.successes.total() > 800, report.summary()


def test_missing_element_and_changed_value_are_unlisted_differences():
    kafka = {"topics": [{"name": "a", "offset": 1}, {"name": "b", "offset": 2}]}
    found = list(compare(kafka, {"topics": [{"name": "b", "offset": 3}]}))

    assert found == [("topics", {"name": "a", "offset": 1}, "absent"), ("topics.offset", 2, 3)]
    assert [Difference("ListOffsets", *it).listing for it in found] == [None, None]
