"""Record a continuous backup (since format 10), for `test_backup_releases.py`.

    python -m tests.system.interop.backup_release CHECKOUT COMMIT

The archive has only the bucket, and the time of a point in each of two states. The early state has an open transaction.
In the last state, that transaction is committed, a group has advanced, a topic is compacted, and another is deleted.
"""

import json
import sys
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path

from confluent_kafka import Producer

from odradek.config.properties import format_properties
from tests.support.odradek_node import free_port
from tests.support.polling import eventually, wait_until
from tests.system.interop.platform_release import Platform
from tests.system.interop.processing_release import SETTINGS, WAIT_S

RELEASES = Path(__file__).parent / "releases" / "backup"
BUCKET = "bucket"
POINT_TIMES = "point_times.json"
CONFIG = "server.properties"
NODE_SETTINGS = SETTINGS | {
    "log.initial.task.delay.ms": "0",
    "log.cleaner.backoff.ms": "100",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
EARLY_STATE = {
    "topics": ["drafts", "orders", "prices"],
    "orders": ["first", "second", "committed"],
    "prices": {"desk": "1", "lamp": "2", "rug": "3"},
    "cleanup.policy": "compact",
    "offsets": [1],
    "users": ["alice"],
    "acls": [["User:alice", "orders"]],
}
LAST_STATE = EARLY_STATE | {
    "topics": ["orders", "prices"],
    "orders": ["first", "second", "committed", "open", "last"],
    "prices": {"desk": "4", "rug": "3", "vase": "5"},
    "offsets": [2],
    "users": ["alice", "bob"],
    "acls": [["User:alice", "orders"], ["User:bob", "prices"]],
}
DRAFTS = ["draft"]


class BackedUp(Platform):
    """One node, with the data directory `data`."""

    @contextmanager
    def up(self):
        settings = " ".join(f"--set {name}={value}" for name, value in NODE_SETTINGS.items())
        with self.started(f"up --data data --port {self.port} {settings}") as process:
            self.wait_for_ready_line(process)
            yield

    def call(self, command, stdin=""):
        return self.run(f"{command} -b {self.bootstrap}", stdin.encode()).decode()

    def rows(self, command):
        return [json.loads(line) for line in self.call(f"{command} -o json").splitlines()]

    def texts(self, topic):
        return self.call(f"consume {topic} -e").split()

    def price_records(self):
        return [line.split("=") for line in self.call(r"consume prices -e -f %k=%s\n").splitlines()]

    def offsets(self, topic):
        (group,) = self.rows("group describe readers")
        return [partition["current_offset"] for partition in group["partitions"] if partition["topic"] == topic]

    def state(self):
        settings = {row["setting"]: row["value"] for row in self.rows("config describe topic prices")}
        return {
            "topics": sorted(row["topic"] for row in self.rows("topic list") if not row["internal"]),
            "orders": self.texts("orders"),
            "prices": {key: value for key, value in dict(self.price_records()).items() if value != "NULL"},
            "cleanup.policy": settings["cleanup.policy"],
            "offsets": self.offsets("orders"),
            "users": sorted({row["user"] for row in self.rows("user list")}),
            "acls": sorted(map(list, {(row["principal"], row["name"]) for row in self.rows("acl list")})),
        }

    def wait_for_new_point(self):
        """Return the time of a point that was started after this call. The first new point may have been in progress."""
        for _ in range(2):
            now_ms = time.time() * 1_000
            point_ms = wait_until(self._last_point_ms, accept=lambda found, now_ms=now_ms: found > now_ms)
        return point_ms

    def _last_point_ms(self):
        return max((int(path.name.split("-")[2]) for path in (self.folder / BUCKET).rglob("*.point")), default=0)


class Restored(BackedUp):
    """One node with a `server.properties`. With `--data`, the restore of a cluster with an authorizer would enable TLS and SASL."""

    def __init__(self, source, folder):
        super().__init__(source, folder)
        controller = f"127.0.0.1:{free_port()}"
        settings = NODE_SETTINGS | {
            "process.roles": "broker,controller",
            "node.id": "1",
            "log.dirs": "data",
            "listeners": f"PLAINTEXT://{self.bootstrap},CONTROLLER://{controller}",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": f"1@{controller}",
        }
        (folder / CONFIG).write_text(format_properties(settings))

    @contextmanager
    def start(self):
        with self.started(f"start {CONFIG}") as process:
            self.wait_for_ready_line(process)
            yield


def _add_reader(cluster, user, topic):
    cluster.call(f"user create {user} --password-stdin", "a-test-password")
    cluster.call(f"acl create --user {user} --read {topic} --yes")


def _write_prices(cluster, prices):
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    for key, price in prices.items():
        producer.produce("prices", price, key=key)
    assert producer.flush(WAIT_S) == 0


def _write_early_state(cluster):
    """Returns the producer, whose last transaction is open."""
    cluster.call("topic create orders drafts --partitions 1")
    cluster.call("topic create prices --partitions 1 --set cleanup.policy=compact")
    _add_reader(cluster, "alice", "orders")
    cluster.call("produce drafts", "draft\n")
    cluster.call("produce orders", "first\nsecond\n")
    cluster.call("consume orders -g readers -n 1")
    _write_prices(cluster, EARLY_STATE["prices"])
    settings = {"transactional.id": "orders", "transaction.timeout.ms": 600_000, "log_level": 0}
    producer = Producer({"bootstrap.servers": cluster.bootstrap, **settings})
    producer.init_transactions(WAIT_S)
    for value, end in (("committed", producer.commit_transaction), ("aborted", producer.abort_transaction), ("open", None)):
        producer.begin_transaction()
        producer.produce("orders", value)
        assert producer.flush(WAIT_S) == 0
        if end is not None:
            end(WAIT_S)
    return producer


def _write_last_state(cluster, producer):
    producer.commit_transaction(WAIT_S)
    cluster.call("produce orders", "last\n")
    cluster.call("consume orders -g readers -n 1")
    _add_reader(cluster, "bob", "prices")
    cluster.call("topic delete drafts --yes")
    _write_prices(cluster, {"desk": "4", "lamp": None})
    cluster.call("config alter topic prices --set segment.ms=1 --set min.cleanable.dirty.ratio=0 --yes")
    # This record rolls the segment, so that the earlier ones can be compacted.
    _write_prices(cluster, {"vase": "5"})
    eventually(lambda: [key for key, _ in cluster.price_records()], ["rug", "desk", "lamp", "vase"], WAIT_S)


def main(checkout, name):
    with tempfile.TemporaryDirectory() as text:
        cluster = BackedUp(checkout.resolve() / "src", Path(text))
        (cluster.folder / BUCKET).mkdir()
        with cluster.up(), cluster.started(f"backup run {BUCKET} --interval 2s -b {cluster.bootstrap}"):
            producer = _write_early_state(cluster)
            early_ms = cluster.wait_for_new_point()
            assert cluster.state() == EARLY_STATE, cluster.state()
            _write_last_state(cluster, producer)
            last_ms = cluster.wait_for_new_point()
            assert cluster.state() == LAST_STATE, cluster.state()
        (cluster.folder / POINT_TIMES).write_text(json.dumps({"early": early_ms, "last": last_ms}))
        cluster.archive(RELEASES / f"{name}.tar.xz", [BUCKET, POINT_TIMES])


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
