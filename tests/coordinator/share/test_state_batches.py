"""`combine` against a model that stores every offset."""

import itertools

from hypothesis import given
from hypothesis import strategies as st

from odradek.coordinator.share.state import StateBatch, combine, coordinator_key, parse_coordinator_key

BATCHES = st.lists(
    st.builds(StateBatch, st.integers(0, 20), st.integers(0, 20), st.sampled_from([0, 2, 3, 4]), st.integers(1, 3)), max_size=8
)


@given(BATCHES, st.integers(-1, 20))
def test_highest_count_and_state_win_for_each_offset(batches, start_offset):
    model = {}
    for first, last, state, count in batches:
        for offset in range(max(first, start_offset), last + 1):
            model[offset] = max(model.get(offset, (0, 0)), (count, state))

    combined = combine(batches, start_offset)

    assert [(offset, (count, state)) for first, last, state, count in combined for offset in range(first, last + 1)] == sorted(
        model.items()
    )
    assert all(a.last_offset + 1 < b.first_offset or a[2:] != b[2:] for a, b in itertools.pairwise(combined))


def test_coordinator_keys():
    topic_id = "AAAAAAAAAAAAAAAAAAAAAQ"
    assert coordinator_key(parse_coordinator_key(f"a:b:{topic_id}:+07")) == f"a:b:{topic_id}:7"
    for invalid in ("", "g", f" :{topic_id}:0", "g:x:0", f"g:{topic_id}:1_0", f"g:{topic_id}:4294967296"):
        assert parse_coordinator_key(invalid) is None
