"""An index stays equal to its rows through writes during its build, restarts and removal."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.streams.stores import indexed
from odradek.streams.stores.backend import MemoryBackend

WRITES = st.lists(st.tuples(st.sampled_from(b"abcdef"), st.none() | st.integers(0, 3)), max_size=5)


def opened(backend):
    return indexed.IndexingBackend(backend, lambda name: lambda key, value: value)


@given(st.lists(WRITES | st.sampled_from([{"i"}, {"i", "ii"}, set()]), max_size=20))
def test_an_index_is_complete_or_unused(steps):
    backend, rows = MemoryBackend(), {}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(indexed, "_BUILD_ENTRIES", 2)
        for step in [*steps, *[{"i"}] * 5]:
            if isinstance(step, set):
                opened(backend).build(step)
            else:
                opened(backend).write([(bytes([key]), None if value is None else value.to_bytes(9)) for key, value in step])
                rows.update(step)
            found = indexed.matching_keys(backend, "i", [(b"\1", b"\3")])
            assert found in (None, sorted(bytes([key]) for key, value in rows.items() if value in (1, 2)))

    assert found is not None
    opened(backend).build(())
    assert backend.scan(b"", indexed.FIRST_KEY, 1) == []
