"""Workers that apply the ACLs of a secured cluster, and connectors that a team may create."""

from odradek.client import NewTopic
from odradek.client.blocking import Producer
from odradek.web.access.settings import AccessSettings
from tests.access.cluster import SUPER_USERS, login
from tests.connect.worker_server import WorkerServer
from tests.support.polling import wait_until

DLQ = "errors.deadletterqueue.topic.name"


def acl_access(**more):
    return AccessSettings(has_acls=True, super_users=frozenset(SUPER_USERS.split(";")), **more)


def acl_worker(cluster, config=(), user="service", **access):
    """Its requests are those of `admin`, unless they have `auth`."""
    settings = {"offset.storage.partitions": "1", "status.storage.partitions": "1", **dict(config)}
    return WorkerServer(cluster.bootstrap, cluster.client(user) | settings, auth=login("admin"), access=acl_access(**access))


def sink(url, topics):
    return {
        "connector.class": "http-sink",
        "http.url": url,
        "http.authorization.type": "none",
        "topics": topics,
        "value.converter": "String",
    }


def source(topic, count=3):
    return {"connector.class": "sample-source", "kafka.topic": topic, "max.interval": "0", "iterations": str(count)}


def routed_to(topic):
    return {"transforms": "r", "transforms.r.type": "RegexRouter", "transforms.r.regex": ".*", "transforms.r.replacement": topic}


def produce(cluster, topic, *values):
    cluster.admin.create_topics({topic: NewTopic(1, 1)})
    with Producer(settings=cluster.client("admin")) as producer:
        for value in values:
            producer.send(topic, value)


def failure(worker, name):
    """Wait for the first task to fail, and return its trace."""
    tasks = wait_until(
        lambda: worker(f"GET /connectors/{name}/status")[1].get("tasks"), accept=lambda tasks: tasks and tasks[0]["state"] == "FAILED"
    )
    return tasks[0]["trace"]


def delivered(target):
    return b"\n".join(one.body for one in target.asked).decode().split()
