"""With the standard `logging` set-up, the libraries' lines show their fields. Our own formatters print each field once."""

import copy
import json
import logging
import logging.handlers
import pickle
import queue
import re
import subprocess
import sys
from pathlib import Path

import pytest

import odradek.client.connection.node_pool
import odradek.serde
import odradek.streams
from odradek.base.structured_log import HumanFormatter, JsonFormatter

SOURCE = Path(odradek.__file__).parent
LOGGERS = {
    name
    for package in ("client", "streams", "serde", "testing")
    for path in (SOURCE / package).rglob("*.py")
    for name in re.findall(r'getLogger\("(.*?)"\)', path.read_text(encoding="utf-8"))
}
LINE = 'commit 3 failed group=billing reason="100% full\\\\nnow"'


@pytest.fixture
def record(caplog):
    logging.getLogger("odradek.client").warning("commit %d failed", 3, extra={"group": "billing", "reason": "100% full\nnow"})
    return caplog.records[0]


@pytest.mark.parametrize("name", sorted(LOGGERS))
def test_every_logger_of_the_libraries_shows_fields(name, caplog):
    logging.getLogger(name).warning("disk is 100% full", extra={"used": "100%"})
    assert caplog.messages == ["disk is 100% full used=100%"]


def test_record_keeps_its_template_and_attributes(record):
    assert (record.getMessage(), record.msg, record.args, record.group) == (LINE, "commit %d failed", (3,), "billing")


def test_fields_appear_once_after_a_queue_a_copy_or_a_second_pass(record):
    queued = logging.handlers.QueueHandler(queue.SimpleQueue()).prepare(record)
    copies = [copy.deepcopy(record), pickle.loads(pickle.dumps(record))]
    logging.getLogger("odradek.client").handle(record)
    assert [each.getMessage() for each in (queued, *copies, record)] == [LINE] * 4


def test_our_formatters_print_the_plain_message(record):
    assert HumanFormatter().format(record).endswith(f"WARN  {LINE}")
    assert json.loads(JsonFormatter().format(record))["message"] == "commit 3 failed"


def test_attributes_of_the_application_s_record_factory_are_not_shown(caplog, request):
    standard = logging.getLogRecordFactory()
    request.addfinalizer(lambda: logging.setLogRecordFactory(standard))

    def with_trace(*arguments, **keywords):
        made = standard(*arguments, **keywords)
        made.trace_id = "7"
        return made

    logging.setLogRecordFactory(with_trace)
    logging.getLogger("odradek.streams").warning("slow", extra={"task": "0_1"})
    logging.getLogger("shop").warning("slow", extra={"task": "0_1"})
    assert caplog.messages == ["slow task=0_1", "slow"]


def test_client_and_test_broker_print_their_fields_once_without_any_set_up():
    program = """
import logging
from odradek.testing import Kafka

with Kafka() as kafka:
    logging.getLogger("odradek.client").warning("evicted", extra={"group": "billing"})
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    kafka.create_topic("invoices")
"""
    lines = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stderr.splitlines()
    assert lines.count("evicted group=billing") == 1
    assert any("=invoices" in line for line in lines), lines
