"""Plays one history. It has its own database and connectors, because a failed task would stop the other tables of its connector."""

import random
import time
from contextlib import ExitStack, closing, nullcontext, suppress
from itertools import count

import odradek.sql
from tests.connect.application import unharmed_application, with_limited_lock_waits
from tests.connect.copies.events import Recorder
from tests.connect.copies.history import MIGRATIONS
from tests.connect.copies.readers import Iceberg, JdbcSink, Query, Reading, Rejected, View
from tests.connect.copies.services import Connector
from tests.connect.copies.source_table import SourceTable, read_rows
from tests.connect.copies.verdicts import Oracle
from tests.connect.differential.servers import WAIT_S, wait
from tests.support.polling import Deadline

REPAIR = {"topic.repair": "true", "topic.repair.partitions.delay.ms": "0", "topic.repair.check.interval.ms": "3000"}
RARE_POLLS = {"poll.ms": 500, "commit.interval.ms": 300, "fetch.max.wait.ms": 1_000}
REPAIRING = "is being repaired"
CATCH_UP_S = 90
# A status is published shortly after the rows that it describes.
STATUS_S = 8
TOMBSTONE_RETENTION_MS = 3_000
_numbers = count()


def _within(timeout_s, check):
    deadline, pause_s = Deadline(timeout_s), 0.4
    while not (found := check()) and deadline.is_ahead:
        time.sleep(pause_s := min(pause_s * 1.3, 3))
    return found


class SourceFailed(Exception):
    pass


class Playback:
    def __init__(self, services, history):
        self._services, self._history, self._server = services, history, services.databases[history.database]
        self._name = f"h{history.seed}_{next(_numbers)}"
        self._topic = self._server.topic(self._name, "items")
        self._marks, self._captured_count = Recorder(services, self._server.topic(self._name, "marks")), 0
        self._recorder, self._stack = Recorder(services, self._topic), ExitStack()
        self._is_postgres = history.database == "postgres"
        self._copies, self._is_paused, self._declared = [], False, {}
        # What has happened, in the terms of tools/copy_differences.toml.
        self._facts = set() if history.has_repair else {"no repair"}
        self._compacted, self._former_columns = set(), {}

    def run(self):
        """Return the verdict of each copy, and the statements that were run."""
        with self._stack:
            self._capture()
            failure = None
            try:
                for step in self._history.steps:
                    self._play(step, random.Random(step.seed))
            except SourceFailed as error:
                failure = str(error)
            if not self._copies:
                self._start(None)
            self._set_paused(False)
            return self._compare(failure), self._table.statements

    def _capture(self):
        history, server, name = self._history, self._server, self._name
        server.run([f"CREATE DATABASE {name}"])
        self._connection = self._stack.enter_context(closing(with_limited_lock_waits(server.connect(name))))
        self._table = SourceTable(self._connection, history.database, random.Random(history.seed))
        self._connection.cursor().execute("CREATE TABLE marks (id int PRIMARY KEY)")
        self._stack.enter_context(unharmed_application(server, name, ["items"], self._table.turn))
        for part in ("key", "value"):
            self._services.request("registry", f"/config/{self._topic}-{part}", "PUT", {"compatibility": history.compatibility})
        config = server.connector(name, "copies") | {
            "table.include.list": r".*\.items,.*\.marks", "snapshot.mode": "when_needed",
            "topic.creation.default.partitions": str(history.partitions), "topic.creation.default.replication.factor": "1",
            "topic.creation.groups": "other", "topic.creation.other.include": ".*marks,.*transaction",
            "topic.creation.other.partitions": "1",
        }  # fmt: skip
        config |= REPAIR if history.has_repair else {"skipped.operations": "none"} if history.sends_truncates else {}
        if self._is_postgres:
            config["status.update.interval.ms"] = "4000"
            self._stack.callback(self._drop_slot)
        with self._holding_binlog():
            self._source = Connector(self._services, name, history.format, config)
            self._stack.callback(self._source.close)
            self._await_source()

    def _holding_binlog(self, *, is_exclusive=False):
        return nullcontext() if self._is_postgres else self._services.holding_binlog(is_exclusive=is_exclusive)

    def _stop_source(self):
        if not self._is_postgres:
            # Another history may have purged the binlog since this source's last record.
            self._await_source()
        self._source.stop()

    def _await_source(self):
        """Wait until the source has published a row that is written now, and so everything before it."""
        mark, self._captured_count = next(_numbers), len(self._table.statements)
        self._connection.cursor().execute(f"INSERT INTO marks VALUES ({mark})")

        def is_published():
            self._marks.catch_up()
            if not (is_found := {"id": mark} in self._marks.rows()) and (failure := self._source.failure()):
                raise SourceFailed(failure)
            return is_found

        if not _within(CATCH_UP_S, is_published):
            raise SourceFailed(f"the source has stalled: {self._source.tasks()}")
        self._recorder.catch_up()

    def _play(self, step, rng):
        method = step.kind.replace("-", "_")
        if step.is_read_late:
            with self._holding_binlog():
                self._stop_source()
                self._table.delete(rng)
                self._migrate(method, rng)
                self._source.resume()
                self._await_source()
        elif step.kind in MIGRATIONS:
            self._migrate(method, rng)
        else:
            getattr(self, f"_{method}")(rng)
        if self._captured_count < len(self._table.statements):
            self._await_source()
        if step.kind != "start" and not self._is_paused and rng.random() < 0.4:
            self._await_copies()

    def _migrate(self, method, rng):
        table = self._table
        columns, key = dict(table.columns), table.key
        self._former_columns |= columns
        getattr(table, method)(rng)
        is_gone = not columns.keys() <= table.columns.keys()
        is_retyped = any(table.columns.get(name, kind).sql != kind.sql for name, kind in columns.items())
        found = {"column gone": is_gone, "key gone": key != table.key, "type gone": is_retyped}
        self._facts |= {fact for fact, is_true in found.items() if is_true and self._copies}
        table.write(rng, rng.choice((0, 2, 4, 6)))

    def _start(self, _):
        services, name, record_format = self._services, self._name, self._history.format
        sql = self._stack.enter_context(odradek.sql.connect(services.url("sql"), settings=RARE_POLLS, dialect="ksqldb"))
        copies = self._sql_copies(sql)
        self._facts |= set() if self._has_published_key() else {"key not published"}
        copies += [Iceberg(services, self._topic), JdbcSink(services, name, self._topic, record_format)]
        self._copies, self._declared = [self._stack.enter_context(closing(one)) for one in copies], dict(self._table.columns)
        self._await_copies()

    def _has_published_key(self):
        self._recorder.catch_up()
        keys = [{name for name, _ in one.key} for one in self._recorder.events if one.row]
        return not keys or keys[-1] == set(self._table.key)

    def _sql_copies(self, sql):
        """SQL rejects a key that the registry does not have yet, which a repair has to change."""
        deadline = Deadline(CATCH_UP_S if self._history.has_repair else 0)
        while True:
            try:
                return [Query(sql, self._name, self._topic, self._history.format, self._table), View(sql, self._name)]
            except odradek.sql.SqlError as error:
                if "PRIMARY KEY" not in str(error):
                    raise
                if not deadline.is_ahead or self._source.failure():
                    return [Rejected(one.name, error) for one in (Query, View)]
            time.sleep(2)

    def _write(self, rng):
        self._table.write(rng, 8)

    def _toast(self, rng):
        self._table.toast(rng)

    def _pause(self, rng):
        self._set_paused(not self._is_paused)
        self._write(rng)

    def _set_paused(self, is_paused):
        if self._copies and is_paused != self._is_paused:
            self._is_paused = is_paused
            for copy in self._copies:
                copy.set_paused(is_paused)

    def _gap(self, rng):
        with self._holding_binlog(is_exclusive=True):
            self._source.stop()
            self._table.delete(rng)
            self._table.write(rng, 3)
            (self._drop_slot if self._is_postgres else self._purge_binlog)()
            self._source.resume()
            self._await_source()

    def _drop_slot(self):
        slots = "pg_replication_slots WHERE database = current_database()"
        wait(lambda: not read_rows(self._connection, f"{slots} AND active"), "the slot to be released")
        self._table.run(f"SELECT pg_drop_replication_slot(slot_name) FROM {slots}")

    def _purge_binlog(self):
        cursor = self._connection.cursor()
        cursor.execute("FLUSH BINARY LOGS")

        def is_purged():
            # MySQL keeps a file while another connector reads it.
            cursor.execute("SHOW BINARY LOGS")
            self._table.run(f"PURGE BINARY LOGS TO '{cursor.fetchall()[-1][0]}'")
            return cursor.execute("SHOW BINARY LOGS") == 1

        wait(is_purged, "the binlog to be purged")

    def _add_partitions(self, rng):
        admin = self._services.admin
        admin.add_partitions({self._topic: len(admin.describe_topics([self._topic]).topics[self._topic].partitions) + 2}).all()
        self._facts.add("partitions added")
        # A new producer uses the new partitions immediately.
        with self._holding_binlog():
            self._stop_source()
            self._source.resume()
            self._write(rng)
            self._await_source()

    def _configure(self, settings):
        self._services.admin.alter_topic_settings([self._topic], settings).all()

    def _retention(self, rng):
        """Let the topic's retention time pass, if it has one."""
        if "delete" in self._services.admin.topic_settings([self._topic]).single()["cleanup.policy"].value:
            self._configure({"retention.ms": "1"})
            assert _within(CATCH_UP_S, lambda: not self._recorder.records()), "retention deleted nothing"
            self._configure({"retention.ms": None})
        self._write(rng)

    def _compaction(self, rng, *, removes_tombstones=False):
        self._table.delete(rng)
        self._await_source()

        def is_compacted():
            # The tombstones of an earlier compaction keep the delete horizon that they got then.
            records = [
                (partition, one)
                for partition, one in self._recorder.records()
                if one.value or (partition, one.offset) not in self._compacted
            ]
            return len(records) == len({(partition, one.key) for partition, one in records if one.value or not removes_tombstones})

        self._configure({"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "max.compaction.lag.ms": "1"})
        assert _within(WAIT_S, is_compacted), "the topic was not compacted"
        self._compacted = {(partition, one.offset) for partition, one in self._recorder.records()}
        self._configure({"min.cleanable.dirty.ratio": None, "max.compaction.lag.ms": None})
        self._table.write(rng, rng.choice((0, 3)))

    def _expire_tombstones(self, rng):
        if rng.random() < 0.5:
            self._set_paused(True)
        self._configure({"delete.retention.ms": str(TOMBSTONE_RETENTION_MS)})
        self._facts |= {"tombstones expired"} if self._copies else set()
        self._facts |= {"moved tombstones expired"} if "partitions added" in self._facts else set()
        self._compaction(rng, removes_tombstones=True)

    def _await_copies(self):
        """Return the copies that have neither caught up nor failed."""
        ends = {partition: one.offset + 1 for partition, one in self._recorder.records()}
        return [copy for copy in reversed(self._copies) if not _within(CATCH_UP_S, lambda copy=copy: copy.has_finished(ends))]

    def _compare(self, failure):
        recorder, verdicts = self._recorder, []
        oracle = Oracle(self._history, self._table.rows(), self._table.columns, self._facts)

        def judge_topic():
            return oracle.judge("topic", Reading(recorder.remaining_rows(), []))

        def is_repaired():
            # After a key change, the topic has the right rows before its repair starts, and lacks them halfway through it.
            has_key = (self._has_published_key() and recorder.has_one_key_type()) or not self._table.rows()
            return has_key and judge_topic().outcome == "equal" and REPAIRING not in str(self._source.tasks())

        if self._history.has_repair and not failure:
            _within(CATCH_UP_S, lambda: is_repaired() or self._source.failure())
            with suppress(SourceFailed):
                self._await_source()
            failure = self._source.failure()
        oracle.former_columns = self._former_columns
        if self._history.has_repair and not failure:
            # Another repair can start just after the wait above, as for a new key type. The status omits an earlier error meanwhile.
            _within(CATCH_UP_S, lambda: is_repaired() or self._source.failure())
            failure = self._source.failure()
        oracle.source_failure = failure
        if self._history.has_repair:
            verdicts.append(judge_topic())
        # A failed source may have written more after the last wait for it.
        recorder.catch_up()
        oracle.event_rows, oracle.remaining_rows = recorder.rows(), recorder.remaining_rows()
        stalled = self._await_copies()
        return verdicts + [self._judge(oracle, copy, copy in stalled) for copy in self._copies]

    def _judge(self, oracle, copy, is_stalled):
        def judge():
            return oracle.judge(copy.name, copy.read(), self._declared if isinstance(copy, Query | View) else None, is_stalled=is_stalled)

        # A repair may not have started yet if the topic's values were already equal, as after a column has gained digits.
        verdict, deadline = judge(), Deadline(CATCH_UP_S if self._history.has_repair else STATUS_S)
        while not verdict.is_accepted and deadline.is_ahead:
            time.sleep(STATUS_S / 2)
            verdict = judge()
        if REPAIRING in str(verdict.messages):
            _within(CATCH_UP_S, lambda: REPAIRING not in str(copy.read().messages))
            verdict = judge()
        return verdict
