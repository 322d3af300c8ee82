"""The `simple` assignor covers all partitions and members, is balanced, and moves few partitions."""

from collections import Counter

from hypothesis import given
from hypothesis import strategies as st

from odradek.coordinator.group.share.assignor import assign

A, B = b"a" * 16, b"b" * 16


def pairs(partitions):
    return {(topic, index) for topic, indexes in partitions.items() for index in indexes}


@given(st.lists(st.tuples(st.sets(st.sampled_from("abcdefghijkl"), min_size=1), st.integers(1, 6), st.integers(0, 6)), max_size=5))
def test_every_rebalance_is_complete_and_balanced(rebalances):
    targets = {}
    for members, a_count, b_count in rebalances:
        assignable = {A: frozenset(range(a_count)), B: frozenset(range(b_count))}
        subscriptions = dict.fromkeys(members, frozenset({A, B}))

        targets = assign(subscriptions, assignable, targets)

        sizes = [len(pairs(target)) for target in targets.values()]
        sharing = Counter(partition for target in targets.values() for partition in pairs(target))
        assert sharing.keys() == pairs(assignable)
        assert 1 <= min(sizes) >= max(sizes) - 1
        assert max(sharing.values()) <= -(-len(members) // (a_count + b_count))
        assert assign(subscriptions, assignable, targets) == targets


def test_new_member_takes_partitions_without_moving_others():
    assignable = {A: frozenset(range(12))}
    before = assign(dict.fromkeys("abc", frozenset({A})), assignable, {})
    after = assign(dict.fromkeys("abcd", frozenset({A})), assignable, before)
    assert all(after[member][A] < before[member][A] for member in "abc")


def test_different_subscriptions_get_only_their_initialized_topics():
    subscriptions = {"a": frozenset({A}), "b": frozenset({A, B}), "c": frozenset({b"c" * 16})}
    assert assign(subscriptions, {A: frozenset({0}), B: frozenset({0, 1})}, {}) == {"a": {A: {0}}, "b": {A: {0}, B: {0, 1}}, "c": {}}
