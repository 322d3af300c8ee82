"""A stalled upload is repeated soon, and a slow link still gets the time that it needs."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from odradek.buckets.bucket import put_unique
from odradek.buckets.object_bucket import ObjectBucket
from odradek.storage.tiered.store import StoreRefused
from odradek.tables import upload_timeouts
from odradek.tables.upload_timeouts import UploadTimeouts
from tests.support.polling import wait_until

SMALL, LARGE, SEGMENT = 200, 8 << 20, 1 << 30


def test_timeout_follows_the_size():
    assert [UploadTimeouts().timeout_s(size) for size in (SMALL, LARGE, SEGMENT)] == [4, 16, 64]


def test_timeout_grows_on_a_slow_link_and_shrinks_on_a_fast_one():
    timeouts, seen = UploadTimeouts(), []
    for _ in range(4):
        timeouts.note_failure(LARGE, timeouts.timeout_s(LARGE), timeouts.timeout_s(LARGE))
        seen.append(timeouts.timeout_s(LARGE))
    for size, elapsed_s in ((SMALL, 0.1), (LARGE, 200), (LARGE, 1), (LARGE, 1), (LARGE, 1), (LARGE, 1)):
        timeouts.note_success(size, elapsed_s)
        seen.append(timeouts.timeout_s(LARGE))

    assert seen == [64, 256, 600, 600, 600, 600, 256, 64, 16, 16]


def test_quick_failure_does_not_change_the_timeout():
    timeouts = UploadTimeouts()
    timeouts.note_failure(SMALL, 4, 1)

    assert timeouts.timeout_s(SMALL) == 4


@pytest.mark.parametrize("is_locked", [False, True])
def test_upload_without_a_response_is_repeated(monkeypatch, is_locked):
    pytest.importorskip("obstore")
    monkeypatch.setattr(upload_timeouts, "TIMEOUTS_S", (1.0, 16.0, 64.0))
    stored, is_over = {}, threading.Event()

    class Handler(BaseHTTPRequestHandler):
        def do_PUT(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            if not stored:
                stored[self.path] = body
                is_over.wait()
            else:
                self.respond(403 if is_locked else 200, 0)

        def do_HEAD(self):
            self.respond(200 if self.path in stored else 404, len(stored.get(self.path, b"")))

        def respond(self, status, size):
            self.send_response(status)
            for name, value in {"Content-Length": size, "ETag": '"1"', "Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT"}.items():
                self.send_header(name, str(value))
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        options = {"endpoint": f"http://127.0.0.1:{server.server_port}", "access_key_id": "a", "secret_access_key": "b", "region": "here"}
        bucket, done = ObjectBucket("s3://backups", options), []
        try:
            threading.Thread(target=lambda: done.append(put_unique(bucket, "first", iter([b"abc"]), 3)), daemon=True).start()
            wait_until(lambda: done, "the upload")
            if is_locked:
                with pytest.raises(StoreRefused):
                    put_unique(bucket, "second", iter([b"abc"]), 3)
        finally:
            is_over.set()
            server.shutdown()
