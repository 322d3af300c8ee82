"""Record a primary and its standby (since format 9), for `test_standby_releases.py`.

    python -m tests.system.interop.standby_release CHECKOUT COMMIT

The standby's point has a group's offset, a SCRAM user, and a committed, an aborted and an open transaction.
The primary has one more record, which it accepted after the standby had stopped.
"""

import json
import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path

from confluent_kafka import Producer

from tests.system.interop.platform_release import Platform
from tests.system.interop.processing_release import SETTINGS, WAIT_S

RELEASES = Path(__file__).parent / "releases" / "standby"
# The standby stores its primary's address, so this port is fixed. It is below those of `free_port`.
PRIMARY_PORT = 10_060
VALUES_AT_THE_POINT = ["first", "second", "committed"]
VALUE_AFTER_THE_POINT = "late"
COMMITTED_OFFSET = 1


class Regions(Platform):
    """The contexts `east`, which is the primary, and `west`, which is its standby."""

    @contextmanager
    def region(self, name):
        port, role = (PRIMARY_PORT, "") if name == "east" else (self.port, "--standby-of east")
        self.run(f"context add {name} -b 127.0.0.1:{port} --replace")
        settings = " ".join(f"--set {setting}={value}" for setting, value in SETTINGS.items())
        with self.started(f"up --data {name} --port {port} {role} {settings}") as process:
            assert any(f"127.0.0.1:{port}" in line for line in process.stdout), "odradek up has exited"
            yield

    def produce(self, region, value):
        self.run(f"produce orders --context {region}", f"{value}\n".encode())

    def orders(self, region):
        return self.run(f"consume orders -e --context {region}").decode().split()

    def committed_offsets(self, region):
        output = self.run(f"group describe readers -o json --context {region}")
        return [partition["current_offset"] for partition in json.loads(output)["partitions"]]


def _write_transactions():
    """Returns the producer, whose last transaction is open."""
    producer = Producer({"bootstrap.servers": f"127.0.0.1:{PRIMARY_PORT}", "transactional.id": "orders", "log_level": 0})
    producer.init_transactions(WAIT_S)
    for value, end in (("committed", producer.commit_transaction), ("aborted", producer.abort_transaction), ("open", None)):
        producer.begin_transaction()
        producer.produce("orders", value)
        assert producer.flush(WAIT_S) == 0
        if end is not None:
            end(WAIT_S)
    return producer


def main(checkout, name):
    with tempfile.TemporaryDirectory() as text:
        regions = Regions(checkout.resolve() / "src", Path(text))
        with regions.region("east"):
            with regions.region("west"):
                regions.run("topic create orders --partitions 1 --context east")
                regions.run("user create alice --password-stdin --context east", b"a-test-password")
                regions.produce("east", "first\nsecond")
                regions.run(f"consume orders -g readers -n {COMMITTED_OFFSET} --context east")
                producer = _write_transactions()
                regions.run("standby status --wait --context west")
                assert regions.orders("west") == VALUES_AT_THE_POINT
            producer.abort_transaction(WAIT_S)
            regions.produce("east", VALUE_AFTER_THE_POINT)
        regions.archive(RELEASES / f"{name}.tar.xz")


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
