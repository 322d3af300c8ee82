"""What happens between two weeks. Each event ends when all results equal the ledger again."""

import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta

from cryptography import x509

from odradek.client import ClientError, NewTopic, TopicPartition
from odradek.client.blocking import Producer
from odradek.security.self_signed import RENEWAL_LEAD, issued
from tests.year import disk
from tests.year.clock import DAY_S, HOUR_S, WEEK_S, now_ms
from tests.year.deployment import HOST, PROGRAMS
from tests.year.expiry import read_all
from tests.year.shop import by_key

# Each segment has three files, so these are more than a node may open at a time.
BACKFILL_SEGMENTS = 1_460
BACKFILL_SEGMENT_MS = 6 * HOUR_S * 1_000
FULL_DISK_DURATIONS_S = (1, 12, 35)


class Events:
    def __init__(self, deployment, shop, meter, clock, rng, current_source):
        self._deployment, self._shop, self._meter, self._clock, self._rng = deployment, shop, meter, clock, rng
        self._current_source = current_source

    def upgrade(self):
        """Some input arrives for which the old programs are already gone."""
        deployment = self._deployment
        for name in PROGRAMS:
            deployment.stop_child(name)
        self._shop.write()
        deployment.stop_child("up")
        deployment.source = self._current_source
        deployment.start()
        self._shop.write()
        self._shop.check()

    def restart(self):
        self._deployment.stop()
        self._deployment.start()
        self._shop.write()
        self._shop.check()
        self._meter.note_start()

    def switch_off(self, name):
        """Ten days outlast a group's offsets. The input arrives on the eighth day, so retention keeps it."""
        deployment = self._deployment
        active = self._groups_with_members()
        deployment.switch_off(name)
        # The application and the SQL server keep state that belongs to their offsets.
        has_offsets = name in ("application", "sql")
        if has_offsets:
            deserted = deployment.wait_until(lambda: active - self._groups_with_members(), f"the groups of {name} to become empty")
        self._clock.move(WEEK_S + HOUR_S)
        if has_offsets:
            deployment.wait_until(lambda: not any(self._shop.admin.committed_offsets(deserted).all().values()), "the offsets to expire")
        self._shop.write()
        self._clock.move(3 * DAY_S - HOUR_S)
        deployment.switch_on(name)
        self._shop.check()

    def _groups_with_members(self):
        return {group.group_id for group in self._shop.admin.list_groups() if group.state not in ("Empty", "Dead")}

    def kill(self, name):
        with self._writing():
            self._deployment.kill_process(name)
        self._shop.check(may_repeat_jobs=True)

    def kill_everything(self):
        self._shop.write()
        self._deployment.kill()
        self._deployment.start()
        self._shop.write()
        self._shop.check(may_repeat_jobs=True)

    def fill_disk(self):
        """The nodes, the SQL server and the application share the disk. Orders keep changing, because the database has its own."""
        deployment, shop = self._deployment, self._shop
        shop.admin.create_topics({"probe": NewTopic(1)}).all()
        with Producer(None, deployment.client | {"enable.idempotence": False, "retries": 0}) as probe:

            def is_accepted():
                try:
                    probe.send("probe", bytes(100_000)).result()
                except ClientError:
                    return False
                return True

            deployment.wait_until(is_accepted, "a write")
            shop.write()
            deployment.is_disk_unreliable = True
            with disk.filled(deployment.disk):
                shop.change_orders(20)
                deployment.wait_until(lambda: not is_accepted(), "a rejected write")
                shop.change_orders(20)
                # The length decides which of the services' timeouts expire.
                time.sleep(self._rng.choice(FULL_DISK_DURATIONS_S))
            deployment.wait_until(is_accepted, "a write after the disk was full")
        shop.admin.delete_topics(["probe"]).all()
        shop.write()
        shop.check(may_repeat_jobs=True)
        deployment.is_disk_unreliable = False

    def step_clock(self):
        """The clock goes back by some hours and later forward again, both times during writes and a repair."""
        step_s = self._rng.randrange(2 * HOUR_S, 12 * HOUR_S)
        # The clock has just moved by a day. A view is ahead after the step only if it has seen that time.
        self._shop.write()
        self._shop.check()
        for seconds in (-step_s, step_s):
            with self._writing():
                self._clock.move(seconds)
            self._shop.migrate_orders()
            self._shop.write()
            self._shop.check(is_clock_behind=seconds < 0)

    def migrate_table(self):
        self._shop.migrate_orders()
        self._shop.write()
        self._shop.check()

    def backfill(self):
        """A year of old records must be flushed, be readable, and go once the topic gets the default retention."""
        deployment, admin = self._deployment, self._shop.admin
        partition = TopicPartition("archive", 0)
        admin.create_topics({"archive": NewTopic(1, settings={"retention.ms": -1, "segment.ms": BACKFILL_SEGMENT_MS - 1})}).all()
        first_ms = now_ms() - 2 * WEEK_S * 1_000 - BACKFILL_SEGMENTS * BACKFILL_SEGMENT_MS
        values = [b'{"amount": %d}' % index for index in range(BACKFILL_SEGMENTS)]
        with Producer(None, deployment.client, linger_ms=0) as producer:
            for index, value in enumerate(values):
                producer.send("archive", value, timestamp_ms=first_ms + index * BACKFILL_SEGMENT_MS)
                producer.flush()
        deployment.wait_until(lambda: self._is_flushed(partition, BACKFILL_SEGMENTS - 1), "the backfill's flush")
        assert [record.value for record in read_all(deployment, partition)] == values
        expected = {BACKFILL_SEGMENTS: (sum(range(BACKFILL_SEGMENTS)),)}
        deployment.wait_for_value(lambda: by_key(deployment.sql("SELECT count(*), sum(amount) FROM archive")), expected, "the backfill")
        admin.alter_topic_settings(["archive"], {"retention.ms": None}).all()
        deployment.wait_until(lambda: len(list(deployment.disk.glob("data/**/archive-0/*.log*"))) == len(deployment.nodes), "retention")
        admin.delete_topics(["archive"]).all()

    def _is_flushed(self, partition, active_offset):
        """The journal's retirement may have flushed the active segment too, which has one record."""
        lines = {f"{partition.topic} {partition.partition} {offset}" for offset in (active_offset, active_offset + 1)}
        checkpoints = self._deployment.disk.glob("data/**/recovery-point-offset-checkpoint")
        return sum(not lines.isdisjoint(path.read_text().splitlines()) for path in checkpoints) == len(self._deployment.nodes)

    def age_certificate(self):
        """Install a certificate whose renewal is due in three days. `check_certificates` sees the result in the next week."""
        deployment = self._deployment
        if not deployment.is_secured:
            return
        authority = (deployment.security / "authority.pem").read_bytes()
        key, certificate = issued(authority, [HOST, "localhost"], datetime.now(UTC), valid=RENEWAL_LEAD + timedelta(days=3))
        staged = deployment.security / "staged.pem"
        staged.touch(mode=0o600)
        staged.write_text(key + certificate)
        staged.replace(deployment.security / "node.pem")
        expected = {x509.load_pem_x509_certificate(certificate.encode()).not_valid_after_utc}
        deployment.wait_for_value(self._served_expiries, expected, "the served certificate")

    def check_certificates(self):
        if self._deployment.is_secured:
            self._deployment.wait_until(lambda: min(self._served_expiries()) > datetime.now(UTC) + RENEWAL_LEAD, "a renewed certificate")

    def _served_expiries(self):
        deployment, expiries = self._deployment, set()
        for name in (*deployment.nodes, *deployment.tls_services):
            with socket.create_connection((HOST, deployment.ports[name])) as plain:
                secured = deployment.tls.wrap_socket(plain, server_hostname=HOST)
            with secured:
                expiries.add(x509.load_der_x509_certificate(secured.getpeercert(binary_form=True)).not_valid_after_utc)
        return expiries

    @contextmanager
    def _writing(self):
        """Write before, during and after the block. The block starts at a random point of a round of writes."""
        shop, is_done, has_started = self._shop, threading.Event(), threading.Event()
        delay_s = self._rng.uniform(0, 0.2)

        def write():
            has_started.set()
            shop.write()
            while not is_done.wait(1):
                shop.write()

        with ThreadPoolExecutor(1) as pool:
            writes = pool.submit(write)
            has_started.wait()
            is_done.wait(delay_s)
            try:
                yield
            finally:
                is_done.set()
        writes.result()
        shop.write()
