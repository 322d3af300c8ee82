"""An index stays equal to its rows through writes during its build, restarts and removal."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.streams.stores import indexed
from odradek.streams.stores.backend import MemoryBackend
from odradek.streams.stores.held_writes import HeldWrites

WRITES = st.lists(st.tuples(st.sampled_from(b"abcdef"), st.none() | st.integers(0, 3)), max_size=5)


def opened(backend):
    return indexed.IndexingBackend(backend, lambda name: lambda key, value: value)


@given(st.lists(WRITES | st.sampled_from([{"i"}, {"i", "ii"}, set()]), max_size=20))
def test_an_index_is_complete_or_unused(steps):
    backend, rows = MemoryBackend(), {}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(indexed, "_BUILD_ENTRIES", 2)
        for step in [*steps, *[{"i"}] * 9]:
            if isinstance(step, set):
                opened(backend).build(step)
            else:
                opened(backend).write([(bytes([key]), None if value is None else value.to_bytes(9)) for key, value in step])
                rows.update(step)
            found = indexed.matching_keys(backend, "i", [(b"\1", b"\3")])
            assert found in (None, sorted(bytes([key]) for key, value in rows.items() if value in (1, 2)))

        assert found is not None
        while opened(backend).build(()):
            assert indexed.matching_keys(backend, "i", [(b"\1", b"\3")]) in (None, found)
    assert backend.scan(b"", indexed.FIRST_KEY, 1) == []


def test_held_writes_reach_the_backend_only_when_released():
    backend, restored = MemoryBackend(), [(b"a", b"1"), (b"b", b"1"), (b"d", b"1")]
    writes = HeldWrites(backend)
    writes.write(restored)
    writes.is_holding = True
    writes.write([(b"a", None), (b"c", b"2")])
    assert backend.scan(b"", None, 9) == restored
    assert (writes.get(b"a"), writes.scan(b"", None, 1), writes.scan(b"", b"d", 1, True)) == (None, [(b"b", b"1")], [(b"c", b"2")])
    assert writes.size_bytes > 0

    writes.release()
    assert (backend.scan(b"", None, 9), writes.size_bytes) == ([(b"b", b"1"), (b"c", b"2"), (b"d", b"1")], 0)
