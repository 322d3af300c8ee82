from types import SimpleNamespace

import pytest

from odradek.net import server_choice
from odradek.net.server_choice import choose_server, split_urls


@pytest.fixture
def servers(monkeypatch):
    """`answers` has each host's status or error, and `probed` records the probes."""
    found = SimpleNamespace(answers={}, probed=[])

    def client(host, *_, **__):
        found.probed.append(host)
        if isinstance(found.answers[host], Exception):
            raise found.answers[host]
        return SimpleNamespace(request=lambda *_: SimpleNamespace(status=found.answers[host]))

    server_choice._servers_of.cache_clear()
    monkeypatch.setattr(server_choice, "HttpClient", client)
    return found


@pytest.mark.parametrize(
    ("first", "second", "chosen"),
    [
        (200, 200, "a"),
        (404, 200, "a"),
        (503, 200, "b"),
        (TimeoutError(), 503, "b"),
        (ConnectionRefusedError(), TimeoutError(), "b"),
        (ConnectionRefusedError(), ConnectionRefusedError(), "a"),
    ],
)
def test_healthiest_server_is_chosen(servers, first, second, chosen):
    servers.answers = {"a": first, "b": second}

    assert choose_server("a,b", None) == f"http://{chosen}"


def test_vanished_server_costs_one_timeout_and_a_single_server_no_probe(servers):
    servers.answers = {"a": TimeoutError(), "b": 200}

    assert [choose_server(urls, None) for urls in ("a,b", "a,b", "a")] == ["http://b", "http://b", "http://a"]
    assert servers.probed == ["a", "b", "b"]


def test_comma_in_a_password_does_not_split_its_url():
    assert split_urls("https://me:x,y@a, https://me:z@b/path,[::1]:1") == ["https://me:x,y@a", "https://me:z@b/path", "http://[::1]:1"]
