"""Objects come straight from a store's socket, or as far as nothing goes wrong."""

from __future__ import annotations

from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest

from odradek.buckets.plain_downloads import PAUSE_S, PlainDownloads

CONTENT = bytes(range(256)) * 4_000


class Store(ThreadingHTTPServer):
    """Serves `CONTENT` under every name, well or badly."""

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Request)
        self.behaviour = "ranges"
        self.requests_count = 0

    def handle_error(self, request: object, client_address: object) -> None:
        """A client that has seen enough closes the connection."""

    def address_of(self, name: str) -> str:
        return f"http://127.0.0.1:{self.server_port}/{name}?signature=1"


class Request(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        store = self.server
        assert isinstance(store, Store)
        store.requests_count += 1
        start, end = (int(number) for number in self.headers["Range"].removeprefix("bytes=").split("-"))
        if store.behaviour == "refuses":
            self.send_error(403)
            return
        is_whole = store.behaviour == "whole"
        body = CONTENT if is_whole else CONTENT[start : end + 1]
        self.send_response(200 if is_whole else 206)
        self.send_header("Content-Length", str(len(body)))
        if not is_whole:
            self.send_header("Content-Range", f"bytes {start}-{start + len(body) - 1}/{len(CONTENT)}")
        self.end_headers()
        self.wfile.write(body[: len(body) // 2] if store.behaviour == "breaks off" else body)

    def log_message(self, format: str, *arguments: object) -> None:
        return


@pytest.fixture
def store() -> Iterator[Store]:
    with Store() as server:
        thread = Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        yield server
        server.shutdown()
        thread.join()


@pytest.mark.parametrize(
    ("behaviour", "start", "end", "size"),
    [
        ("ranges", 0, len(CONTENT), len(CONTENT)),
        ("ranges", 10, 700_000, 699_990),
        ("whole", 0, len(CONTENT), len(CONTENT)),
        ("whole", 10, len(CONTENT), 0),
        ("whole", 0, 10, 0),
        ("ranges", 0, len(CONTENT) + 1, 0),
        ("refuses", 0, 10, 0),
    ],
)
def test_download_is_the_range_or_nothing(store: Store, behaviour: str, start: int, end: int, size: int) -> None:
    store.behaviour = behaviour

    assert b"".join(PlainDownloads(store.address_of).stream("a", start, end)) == CONTENT[start : start + size]


def test_download_that_breaks_off_gives_what_came_and_the_store_is_left_alone_for_a_while(store: Store) -> None:
    now_s = 100.0
    downloads = PlainDownloads(store.address_of, lambda: now_s)
    store.behaviour = "breaks off"

    assert CONTENT.startswith(b"".join(downloads.stream("a", 0, len(CONTENT))))
    store.behaviour = "ranges"
    assert list(downloads.stream("a", 0, 10)) == []
    assert store.requests_count == 1
    now_s += PAUSE_S
    assert list(downloads.stream("a", 0, 10)) == [CONTENT[:10]]


def test_store_with_tls_is_left_to_the_library() -> None:
    assert list(PlainDownloads(lambda name: f"https://127.0.0.1:1/{name}").stream("a", 0, 10)) == []
