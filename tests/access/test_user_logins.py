"""Revocation, outages, limits and audit in the REST proxy and the console, which connect to Kafka as their users."""

import json
from contextlib import contextmanager

import pytest
from anyio.from_thread import start_blocking_portal

from odradek.client import NewTopic
from odradek.console import application
from odradek.console import serving as console_serving
from odradek.console.settings import ClusterSettings, ConsoleSettings
from odradek.rest import callers
from odradek.rest import serving as rest_serving
from odradek.web.access import user_login
from odradek.web.serving import ServerAddress
from tests.access.cluster import login, secured_cluster, token
from tests.console.harness import Session, console, started
from tests.rest.proxy import Proxy, running, take
from tests.support.polling import TIMEOUT_S, wait_until

SASL = {"security.protocol": "SASL_PLAINTEXT"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with secured_cluster(tmp_path_factory.mktemp("node")) as cluster:
        for team in ("red", "blue", "gone"):
            cluster.add_team(team)
            cluster.admin.create_topics({f"{team}-a": NewTopic()}).all()
        yield cluster


@pytest.fixture(autouse=True)
def _frequent_checks(monkeypatch):
    for module in (console_serving, rest_serving):
        monkeypatch.setattr(module, "VERIFY_S", 0.2)


@contextmanager
def console_in_process(cluster):
    clusters = [ClusterSettings(name="local", bootstrap=cluster.bootstrap, client=SASL)]
    serving = console_serving.serving_console(ConsoleSettings(clusters=clusters, address=ServerAddress("127.0.0.1", 0)))
    with start_blocking_portal() as portal, portal.wrap_async_context_manager(serving) as served:
        yield served.url


def signed_in(url, user, bearer=None):
    session = Session(f"{url}/c/local/")
    session.post(
        "sign-in", {"mechanism": "OAUTHBEARER", "token": bearer} if bearer else {"user": user, "password": login(user)[1]}
    ).raise_for_status()
    session.reload()
    return session


def tail(session, topic):
    return session.client.stream("GET", f"topic/{topic}/search?live=1")


def test_deleted_user_loses_open_streams_and_further_requests(cluster):
    with console_in_process(cluster) as url, running(cluster.bootstrap, SASL) as proxy:
        session, proxy.auth = signed_in(url, "gone"), login("gone")
        with tail(session, "gone-a") as live, proxy.events("gone-a") as events:
            cluster.delete_user("gone")
            assert [one["event"] for one in events] == ["position", "error"]
            live.raise_for_status().read()
        assert [client.get("topics").status_code for client in (proxy, session.client)] == [401, 401]


def test_access_lapses_while_the_check_throws_and_returns_afterwards(cluster, monkeypatch):
    monkeypatch.setattr(user_login, "LAPSE_S", 2)
    with console_in_process(cluster) as url, running(cluster.bootstrap, SASL) as proxy:
        session, proxy.auth = signed_in(url, "red"), login("red")
        with tail(session, "red-a") as live, monkeypatch.context() as patch:
            proxy.get("topics").raise_for_status()
            patch.setattr(user_login, "accepted_credentials", None)
            live.raise_for_status().read()
            wait_until(lambda: [client.get("topics").status_code for client in (proxy, session.client)] == [503, 503])
        wait_until(lambda: [client.get("topics").status_code for client in (proxy, session.client)] == [200, 200])


def test_stream_limits_count_the_principal_and_spare_other_users(cluster, monkeypatch):
    monkeypatch.setattr(application, "USER_STREAMS_MAX", 1)
    with console_in_process(cluster) as url:
        first, again, other = signed_in(url, "red"), signed_in(url, "red", token("red")), signed_in(url, "blue")
        with tail(first, "red-a") as one, tail(again, "red-a") as two, tail(other, "blue-a") as three:
            assert [response.status_code for response in (one, two, three)] == [200, 429, 200]
        wait_until(lambda: again.client.get("topic/red-a/export").is_success)
    with running(cluster.bootstrap, SASL | {"max.consumers.per.user": "1"}) as proxy:
        tokens = token("red"), token("red", 999), token("blue")
        assert [proxy.post("/consumers/g", headers={"authorization": f"Bearer {one}"}).status_code for one in tokens] == [200, 429, 200]


def test_audit_log_names_the_principal_of_a_token(cluster, tmp_path):
    words = "-b", cluster.bootstrap, "--set=security.protocol=SASL_PLAINTEXT", f"--audit-file={tmp_path}/audit"
    with started(tmp_path, "rest", "--port=0", *words) as url, Proxy(base_url=url, trust_env=False, timeout=TIMEOUT_S) as proxy:
        proxy.get("/topics", auth=("blue", "wrong"))
        proxy.headers["authorization"] = f"Bearer {token('red')}"
        for topic in ("red-a", "red-a", "blue-a"):
            proxy.post(f"/topics/{topic}", content="1")
    with console(tmp_path, *words) as url:
        Session(f"{url}/c/local/").post("sign-in", {"user": "blue", "password": "wrong"})
        session = signed_in(url, "red", token("red"))
        for topic in ("red-a", "blue-a"):
            session.post(f"topic/{topic}/produce", {"value": "1"})
    expected = [
        ("User:ANONYMOUS", "AUTHENTICATE", "USER", "blue", False),
        ("User:red", "AUTHENTICATE", "USER", "red", True),
        ("User:red", "WRITE", "TOPIC", "red-a", True),
        ("User:red", "WRITE", "TOPIC", "blue-a", False),
    ]
    entries = map(json.loads, (tmp_path / "audit").read_text().splitlines())
    found = [tuple(one[key] for key in ("service", "principal", "operation", "resource", "name", "allowed")) for one in entries]
    assert found == [(service, *one) for service in ("rest", "console") for one in expected]


def test_event_source_keeps_status_200_and_its_position_during_an_outage(cluster, monkeypatch):
    with running(cluster.bootstrap, SASL) as proxy:
        proxy.auth = login("blue")
        proxy.post("/topics/blue-a", content="1 2").raise_for_status()
        proxy.headers["accept"] = "text/event-stream"
        with proxy.events("blue-a") as events:
            last_id = take(events)[0]["id"]
        cluster.node.stop()
        with monkeypatch.context() as patch:
            patch.setattr(callers, "KAFKA_TIMEOUT_S", 0.3)
            # In a long outage, the proxy forgets the idle user.
            for proxy.shift_s in (0, 3600):
                wait_until(lambda: bool(proxy.callers.open) != bool(proxy.shift_s))
                with proxy.events("blue-a", last_id=last_id) as events:
                    assert [(one["event"], one["id"]) for one in events] == [("error", last_id)]
        cluster.node.start()

        def next_record():
            with proxy.events("blue-a", last_id=last_id) as events:
                return next((one["data"] for one in events if one["event"] == "message"), None)

        assert wait_until(next_record)["value"] == 2
        assert proxy.get("/topics/red-a/events").status_code == 403
