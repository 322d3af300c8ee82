"""Every view that a test runs in memory must keep each section of its state within its own keys."""

import pytest

from odradek.streams.stores.backend import Backend, MemoryBackend, prefix_end


class ConfinedPart(Backend):
    """A write buffer would return outdated entries for a key that belongs to another part."""

    def __init__(self, backend, prefix):
        self._backend, self._prefix = backend, prefix

    def _own(self, key):
        assert key.startswith(self._prefix), f"{key} is outside the part {self._prefix}"
        return key

    def _check_range(self, start, end):
        limit = prefix_end(self._prefix)
        assert start >= self._prefix
        assert limit is None or (end is not None and end <= limit)

    def get(self, key):
        return self._backend.get(self._own(key))

    def put(self, key, value):
        self._backend.put(self._own(key), value)

    def write(self, entries):
        self._backend.write([(self._own(key), value) for key, value in entries])

    def scan(self, start, end, limit, reverse=False):
        self._check_range(start, end)
        return self._backend.scan(start, end, limit, reverse)

    def scan_each(self, ranges, limit):
        for start, end in ranges:
            self._check_range(start, end)
        return self._backend.scan_each(ranges, limit)

    def delete_range(self, start, end):
        self._check_range(start, end)
        self._backend.delete_range(start, end)


@pytest.fixture(autouse=True)
def confined_parts(monkeypatch):
    monkeypatch.setattr(MemoryBackend, "part", lambda backend, prefix: ConfinedPart(backend, prefix))
