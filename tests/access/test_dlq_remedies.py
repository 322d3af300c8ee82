"""A restricted user of queues and workers: each denial prints one command, and after that command the same step succeeds."""

import asyncio
import json
import re
from types import SimpleNamespace

import pytest

from odradek.client import AcknowledgeType, BrokerError, ClientError, NewTopic, Permission, ResourceKind, TopicPartition
from odradek.client.admin.admin import Admin
from odradek.client.admin.core.offset_calls import FetchOffsets
from odradek.client.blocking import Producer, ShareConsumer
from odradek.client.connection.requester import Deadline
from odradek.worker import Worker, send
from tests.access.cluster import acl, secured_cluster
from tests.support.polling import TIMEOUT_S, wait_until
from tests.support.shell_line import run_line

GROUP = ResourceKind.GROUP
DLQ = "__dlq.mail.jobs"


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    home = tmp_path_factory.mktemp("remedies")
    settings = {"share.coordinator.state.topic.num.partitions": "1"}
    with pytest.MonkeyPatch.context() as patch, secured_cluster(home, settings=settings) as cluster:
        patch.setenv("XDG_CONFIG_HOME", str(home))
        cluster.add_user("alice")
        for user in ("admin", "alice"):
            path = home / f"{user}.properties"
            path.write_text("".join(f"{name}={value}\n" for name, value in cluster.client(user).items()))
            assert run_line(f"odradek context add {user} -b {cluster.bootstrap} --config {path}").code == 0

        def follow(text):
            (command,) = re.findall(r"`(odradek acl create --user alice [^`]+)`", text)
            count = len(cluster.admin.acls.list())
            assert run_line(f"{command} --yes --context admin").code == 0
            wait_until(lambda: len(cluster.admin.acls.list()) > count)

        def write(topic, *values):
            cluster.admin.create_topics({topic: NewTopic(1)}).all()
            with Producer(settings=cluster.client("admin")) as producer:
                for value in values:
                    producer.send(topic, value)

        write("jobs", *"abcd")
        with ShareConsumer(settings=cluster.client("admin"), group_id="mail") as consumer:
            consumer.subscribe("jobs")
            for record in consumer.poll(4, timeout_s=TIMEOUT_S):
                consumer.acknowledge(record, AcknowledgeType.REJECT)
        wait_until(lambda: len(open_ids("admin")) == 4)
        assert run_line(f"odradek dlq discard {DLQ} 0:0 --yes --context admin").code == 0
        yield SimpleNamespace(cluster=cluster, follow=follow, write=write)


def open_ids(user):
    return [json.loads(line)["id"] for line in run_line(f"odradek dlq show {DLQ} -o json --context {user}").out.splitlines()]


def test_user_of_a_queue_sees_its_open_jobs_and_no_other_state(secured):
    cluster = secured.cluster
    rights = acl("alice", "READ", "jobs"), acl("alice", "READ", "mail", GROUP)
    cluster.set_acls("alice", *rights)

    async def offsets(topic):
        partitions = None if topic is None else [TopicPartition(topic, 0)]
        async with Admin(settings=cluster.client("alice")) as admin:
            found = await admin.requester.ask(FetchOffsets(partitions=partitions), ["mail.dead-letters"], Deadline.after(TIMEOUT_S))
            return found.single()

    assert open_ids("alice") == open_ids("admin") != []
    assert f"{len(open_ids('admin'))} open job" in run_line("odradek status --context alice").out
    for topic in (None, "jobs", "__dlq.other.jobs"):
        with pytest.raises(BrokerError, match="GROUP_AUTHORIZATION_FAILED"):
            asyncio.run(offsets(topic))
    with pytest.raises(BrokerError, match="TOPIC_AUTHORIZATION_FAILED"):
        asyncio.run(offsets("__dlq.mail.secrets"))
    for others in ([rights[0]], [*rights, acl("alice", "DESCRIBE", "mail.dead-letters", GROUP, permission=Permission.DENY)]):
        cluster.set_acls("alice", *others)
        with pytest.raises(BrokerError, match="GROUP_AUTHORIZATION_FAILED"):
            asyncio.run(offsets(DLQ))


@pytest.mark.parametrize("verb", ["show {}", "errors {}", "list {}", "purge {} --yes", "discard {} 0:1 --yes", "retry {} 0:2 --yes"])
def test_denied_dlq_command_prints_the_one_command_that_allows_it(secured, verb):
    secured.cluster.set_acls("alice")
    line = f"odradek dlq {verb.format(DLQ)} --context alice"
    denied = run_line(line)
    assert denied.code == 1
    secured.follow(denied.err)
    allowed = run_line(line)
    assert allowed.code == 0, allowed.err


@pytest.mark.parametrize("held", ["", "topic group", "topic group write", "topic write create", "topic group create describe"])
def test_denied_worker_prints_the_one_command_that_allows_it(secured, held):
    cluster, name = secured.cluster, "-".join(["work", *held.split()])
    rights = {
        "topic": acl("alice", "READ", name),
        "group": acl("alice", "READ", name, GROUP),
        "write": acl("alice", "WRITE", f"{name}.dlq"),
        "describe": acl("alice", "DESCRIBE", f"{name}.dlq"),
        "create": acl("alice", "CREATE", f"{name}.dlq"),
    }
    cluster.set_acls("alice", *(rights[word] for word in held.split()))
    secured.write(name, "not JSON")

    def run():
        worker = Worker(print, name, group_id=name, value=dict, settings=cluster.client("alice"))
        asyncio.run(worker.serve(until_caught_up=True))

    with pytest.raises(ClientError, match="odradek acl create") as raised:
        run()
    secured.follow(str(raised.value))
    run()

    retry = f"odradek dlq retry {name}.dlq --all --yes --context alice"
    cluster.set_acls("alice", acl("alice", "READ", f"{name}.dlq"))
    secured.follow(run_line(retry).err)
    assert run_line(retry).out == "1 record retried\n"


@pytest.mark.parametrize(("verb", "held"), [("purge", ""), ("retry --all", ""), ("retry --all", "topic"), ("retry --all", "group")])
def test_reader_of_a_dlq_gets_the_command_for_the_remaining_acls(secured, verb, held):
    cluster, name = secured.cluster, f"reader-{verb.split()[0]}-{held}"
    secured.write(name, "not JSON", "not JSON either")
    worker = Worker(print, name, group_id=name, value=dict, settings=cluster.client("admin"))
    asyncio.run(worker.serve(until_caught_up=True))
    assert run_line(f"odradek dlq discard {name}.dlq 0:0 --yes --context admin").code == 0
    rights = {"topic": acl("alice", "WRITE", name), "group": acl("alice", "DESCRIBE", name, GROUP)}
    reads = acl("alice", "READ", f"{name}.dlq"), acl("alice", "READ", f"{name}.dead-letters", GROUP)
    cluster.set_acls("alice", *reads, *(rights[word] for word in held.split()))

    line = f"odradek dlq {verb} {name}.dlq --yes --context alice"
    secured.follow(run_line(line).err)
    allowed = run_line(line)
    assert allowed.code == 0, allowed.err


def test_worker_with_a_denied_output_logs_the_command_and_continues_after_it(secured, caplog):
    cluster = secured.cluster
    secured.write("billing", "order")
    secured.write("invoices")
    inputs = acl("alice", "READ", "billing"), acl("alice", "READ", "billing", GROUP)
    cluster.set_acls("alice", *inputs, acl("alice", "CREATE", "billing.dlq"), acl("alice", "WRITE", "billing.dlq"))
    worker = Worker(lambda record: send("invoices", record.value), "billing", group_id="billing", settings=cluster.client("alice"))

    def follow_first_warning():
        wait_until(lambda: "an attempt failed" in caplog.text)
        secured.follow(next(message for message in caplog.messages if "an attempt failed" in message))

    async def run():
        await asyncio.gather(worker.serve(until_caught_up=True), asyncio.to_thread(follow_first_warning))

    asyncio.run(run())
    assert run_line("odradek consume invoices -e --context admin").out == "order\n"
