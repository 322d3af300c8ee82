"""Fails a part of a sink's writes late: after the target has applied them, or after it has sent the status 200.

    with route.late_failures(rng) as failures:
        ...  # ClickHouse answers every third insert with 200 and an exception, and has not stored its rows
    failures.count

A connection to a database ends between a commit and its response. An HTTP target gets a second proxy, which forges the responses.
"""

import json
from contextlib import contextmanager

import httpx

from tests.connect.scripted_http import Answer, ScriptedServer

FAILURE_RATIO = 0.3
# Each ends the session, and the sink's backoff grows with their number.
FAILURES_MAX = 4
_CLICKHOUSE_ERROR = b"Code: 209. DB::NetException: Timeout exceeded while reading from socket. (SOCKET_TIMEOUT)\n"
_SHARD_ERROR = {"status": 503, "error": {"type": "unavailable_shards_exception", "reason": "primary shard is not active"}}
_OWN_HEADERS = ("host", "content-length", "content-encoding", "transfer-encoding", "connection", "date", "server")


class Failures:
    """The first write always fails."""

    def __init__(self, rng):
        self.rng, self.count = rng, 0

    def is_due(self):
        is_due = self.count == 0 or (self.count < FAILURES_MAX and self.rng.random() < FAILURE_RATIO)
        self.count += is_due
        return is_due


@contextmanager
def lost_commits(proxy, failures, commit):
    proxy.loses_response = lambda request: commit in request and failures.is_due()
    try:
        yield
    finally:
        proxy.loses_response = None


@contextmanager
def forged_responses(proxy, failures, forge):
    """`forge` gets a request, a function that forwards one, and the failures. It returns the response."""
    choose_target = proxy.choose_target
    with httpx.Client(base_url=choose_target().replace("tcp:", "http:"), timeout=300, verify=False, trust_env=False) as http:

        def forward(asked):
            server.asked.clear()
            response = http.request(asked.method, asked.path, content=asked.body, headers=_relayed(asked.headers))
            return Answer(response.status_code, response.content, _relayed(response.headers))

        with ScriptedServer(lambda asked: forge(asked, forward, failures)) as server:
            proxy.choose_target = lambda: server.url
            proxy.cut()
            try:
                yield
            finally:
                proxy.choose_target = choose_target
                proxy.cut()


def _relayed(headers):
    return {name: text for name, text in headers.items() if name not in _OWN_HEADERS}


def forge_clickhouse(asked, forward, failures):
    """The error is in a header, or only in the body if the headers were sent before it."""
    if "INSERT" not in asked.path or not failures.is_due():
        return forward(asked)
    if failures.count % 2 == 0:
        forward(asked)
    return Answer(200, _CLICKHOUSE_ERROR, failures.rng.choice([{}, {"X-ClickHouse-Exception-Code": "209"}]))


def forge_search(asked, forward, failures):
    """Either no action is applied, which only the items show, or a gateway times out after all are."""
    if "/_bulk" not in asked.path or not failures.is_due():
        return forward(asked)
    if failures.count % 2 == 0:
        forward(asked)
        return Answer(504)
    lines, items = iter(asked.body.splitlines()), []
    for line in lines:
        (action,) = json.loads(line)
        items.append({action: _SHARD_ERROR})
        if action != "delete":
            next(lines)
    return Answer(200, {"errors": True, "items": items}, {"Content-Type": "application/json"})


def forge_webhook(asked, forward, failures):
    answer = forward(asked)
    return Answer(504) if failures.is_due() else answer
