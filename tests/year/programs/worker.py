"""The queue's worker: it appends each job to a file. A job that starts with `flaky` fails at its first delivery."""

import signal
import sys
from pathlib import Path

from odradek.client.blocking import ShareConsumer
from odradek.config.properties import parse_properties


def work(record):
    if record.value.startswith("flaky") and record.delivery_count == 1:
        raise TimeoutError("the first attempt fails")
    with Path(sys.argv[2]).open("a") as done:
        done.write(f"{record.value}\n")


with ShareConsumer(None, parse_properties(Path(sys.argv[1]).read_text()), group_id="workers", value=str) as consumer:
    signal.signal(signal.SIGTERM, lambda *_: consumer.stop())
    consumer.subscribe("jobs")
    consumer.process(work)
