"""A REST proxy in the test's process, with a clock that the test can advance."""

import json
import socket
import time
from contextlib import contextmanager

import httpx
from anyio.from_thread import start_blocking_portal

from odradek.rest.callers import Callers
from odradek.rest.serving import serving_rest
from odradek.rest.settings import ProxySettings
from odradek.web.serving import ServerAddress
from tests.support.polling import TIMEOUT_S, Deadline, wait_until


class Proxy(httpx.Client):
    shift_s = 0

    def produce(self, topic, records, format_="json", **members):
        headers = {"content-type": f"application/vnd.kafka.{format_}.v2+json"}
        return self.post(f"/topics/{topic}", json={"records": records, **members}, headers=headers)

    def v3_path(self, topic):
        return f"/v3/clusters/{self.get('/v3/clusters').json()['data'][0]['cluster_id']}/topics/{topic}/records"

    def subscribe(self, topic, format_="json", settings=None):
        """Return the URL of a new instance in the group that is named after the topic."""
        given = {"format": format_, "auto.offset.reset": "earliest", "fetch.min.bytes": 1, **(settings or {})}
        url = self.post(f"/consumers/{topic}", json=given).raise_for_status().json()["base_uri"]
        assert self.post(f"{url}/subscription", json={"topics": [topic]}).status_code == 204
        return url

    def read(self, url, count=1, **params):
        records = []
        wait_until(lambda: records.extend(self.get(f"{url}/records", params=params).raise_for_status().json()) or len(records) >= count)
        return records

    @contextmanager
    def events(self, topic, query="from=earliest", last_id=""):
        with self.stream("GET", f"/topics/{topic}/events?{query}", headers={"last-event-id": last_id}) as response:
            assert response.status_code == 200, response.read()
            yield _events(response)

    def raw(self, request):
        connection = socket.create_connection(("127.0.0.1", self.base_url.port), TIMEOUT_S)
        connection.sendall(request.replace("\n", "\r\n").encode())
        return connection


def _events(response):
    pending, deadline = b"", Deadline()
    for chunk in response.iter_bytes():
        assert deadline.is_ahead
        *blocks, pending = (pending + chunk).split(b"\n\n")
        for block in blocks:
            if fields := dict(line.decode().split(": ", 1) for line in block.splitlines() if line != b":"):
                yield {"event": "message", **fields, "data": json.loads(fields["data"])}


def take(events, count=1, kind="message"):
    return [next(one for one in events if one["event"] == kind) for _ in range(count)]


@contextmanager
def running(bootstrap, settings=None, audit=None, loop_factory=None):
    with (
        start_blocking_portal(backend_options={"loop_factory": loop_factory}) as portal,
        Proxy(trust_env=False, timeout=TIMEOUT_S, verify=False) as proxy,
    ):
        given = {"consumer.fetch.max.wait.ms": "50", "consumer.heartbeat.interval.ms": "100", **(settings or {})}
        proxy.callers, proxy.run = Callers(ProxySettings(bootstrap, given), lambda: time.monotonic() + proxy.shift_s), portal.call
        with portal.wrap_async_context_manager(serving_rest(proxy.callers, ServerAddress("127.0.0.1", 0), audit=audit)) as served:
            proxy.base_url = served.url
            yield proxy
