"""The topics of a topology, as a streams group compares them with those of Java members."""

from odradek.streams import Streams
from odradek.streams.runtime.group.topology_topics import subtopology_topics
from odradek.streams.settings import StreamsSettings


def test_source_topic_that_is_a_changelog_has_the_configs_of_a_changelog():
    given = {"topology.optimization": "all", "topic.segment.ms": 60_000}
    app = Streams("app", given, default_key=str, default_value=str)
    app.table("users", "users-store")

    (topics,) = subtopology_topics(app.topology(), StreamsSettings("app", given))

    expected = {"cleanup.policy": "compact", "message.timestamp.type": "CreateTime", "segment.ms": "60000"}
    assert (topics.changelogs, topics.source_changelogs["users"].settings) == ({}, expected)
