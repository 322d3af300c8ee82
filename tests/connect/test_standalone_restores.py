"""An at-least-once standalone worker's source offsets are not restored together with the cluster."""

import pytest

from odradek.client.blocking import Admin
from odradek.security.acl import Acl, AclOperation, ResourceKind
from odradek.testing import Kafka
from tests.connect.worker_server import WorkerServer
from tests.support.backups import back_up, copy_back
from tests.support.file_offsets import end_offset
from tests.support.polling import eventually, wait_until


class Job:
    def __init__(self, kafka, folder):
        self.kafka, self.topic, self.lines, self.offsets = kafka, kafka.create_topic("lines"), folder / "lines", folder / "offsets"
        self.lines.touch()

    def worker(self):
        settings = {"offset.storage.file.filename": str(self.offsets), "exactly.once.source.support": "disabled"}
        return WorkerServer(self.kafka.bootstrap, settings, is_alone=True)

    def copy(self, worker, text=""):
        config = {"connector.class": "FileStreamSource", "topic": "lines", "file": str(self.lines), "value.converter": "StringConverter"}
        worker("PUT /connectors/c/config", config)
        with self.lines.open("a") as file:
            file.write(text)
        stored = [end_offset(self.lines)]
        eventually(lambda: [one["offset"] for one in worker("GET /connectors/c/offsets")[1]["offsets"]], stored)

    def values(self):
        return b"".join(one.value for one in self.kafka.topic("lines").records())


@pytest.fixture
def job(tmp_path):
    with Kafka() as kafka:
        yield Job(kafka, tmp_path)


def test_source_fails_after_a_restore_until_its_offsets_file_is_restored_too(job):
    with job.worker() as worker:
        job.copy(worker, "a\n")
        backup, offsets = back_up(job.kafka), job.offsets.read_bytes()
        job.copy(worker, "b\n")
    copy_back(job.kafka, backup)
    job.topic.send(b"-")
    with job.worker() as worker:
        job.copy(worker)
        worker.wait_for("c", "RUNNING", "FAILED")
        assert "lost records that this source wrote at offset 1" in str(worker("GET /connectors/c/status"))
    job.offsets.write_bytes(offsets)
    with job.worker() as worker:
        job.copy(worker)
    assert job.values() == b"a-b"


def test_idle_source_fails_after_a_restore_until_its_offsets_are_reset(job):
    backup = back_up(job.kafka)
    with job.worker() as worker:
        job.copy(worker, "a\n")
        copy_back(job.kafka, backup)
        worker.wait_for("c", "RUNNING", "FAILED")
        worker("PUT /connectors/c/stop")
        wait_until(lambda: worker("DELETE /connectors/c/offsets")[0] == 200)
        worker("PUT /connectors/c/resume")
        eventually(job.values, b"a")


def test_source_warns_and_continues_when_its_topic_was_recreated(job, caplog):
    with job.worker() as worker:
        job.copy(worker, "a\n")
    with Admin(job.kafka.bootstrap) as admin:
        admin.delete_topics(["lines"]).all()
    job.kafka.create_topic("lines")
    with job.worker() as worker:
        job.copy(worker, "b\n")
    assert (job.values(), caplog.messages.count("a source's topics were deleted or replaced")) == (b"b", 1)


def test_source_that_may_only_write_warns_and_stores_its_offsets(tmp_path, caplog):
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    with Kafka({"authorizer.class.name": authorizer, "allow.everyone.if.no.acl.found": "true"}) as kafka:
        job = Job(kafka, tmp_path)
        with Admin(kafka.bootstrap) as admin:
            admin.acls.create([Acl(resource=ResourceKind.TOPIC, name="lines", principal="User:ANONYMOUS", operation=AclOperation.WRITE)])
        with job.worker() as worker:
            job.copy(worker, "a\n")
            job.copy(worker, "b\n")
    assert caplog.messages.count("a standalone source cannot detect a restore of its topics") == 1
