"""A member sends its topology in the form that Java's client does."""

from odradek.client import StreamsSubtopology
from odradek.client.streams_group.messages import topology_message


def test_copartition_groups_are_in_the_order_of_javas_hash_sets():
    # In a table of 16 buckets, the letters are in the buckets 15, 0, 1 and 2, and the groups in 15 and 3.
    subtopology = StreamsSubtopology(subtopology_id="0", source_topics="opqr", copartition_groups=[{"o", "p"}, {"q", "r"}])

    (sent,) = topology_message([subtopology]).subtopologies

    assert [group.source_topics for group in sent.copartition_groups] == [[2, 3], [1, 0]]
