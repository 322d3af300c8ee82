"""A start replays a state topic's active segment, so topics that are rewritten constantly must roll often."""

import asyncio

from odradek.client import Admin
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.connect.client_settings import ClientSettings
from odradek.connect.store.state import Kind, State
from odradek.connect.store.topic_store import TopicStore
from odradek.services.state_topics import COMPACTION_LAG_MS, SEGMENT_MS, TopicPlan
from odradek.testing import Kafka

WEEK_MS = 604_800_000
NEVER_MS = 2**63 - 1
SETTINGS = ["segment.ms", "max.compaction.lag.ms"]


def test_worker_lowers_the_segment_time_of_existing_topics_unless_an_operator_has_set_it():
    plans = {kind: TopicPlan(name=kind.name.lower(), partitions=1) for kind in (Kind.CONFIG, Kind.OFFSET, Kind.STATUS)}
    compacted = {"cleanup.policy": "compact"}

    async def segment_times(bootstrap):
        async with Admin(bootstrap) as admin:
            existing = {"offset": NewTopic(1, 1, compacted), "status": NewTopic(1, 1, compacted | {"segment.ms": "7200000"})}
            (await admin.create_topics(existing)).all()
            async with TopicStore(plans, ClientSettings({"bootstrap.servers": bootstrap}, {}), State()):
                settings = (await admin.topic_settings(["config", "offset", "status"], SETTINGS)).all()
        return {name: tuple(int(by_name[key].value) for key in SETTINGS) for name, by_name in settings.items()}

    with Kafka() as kafka:
        found = asyncio.run(segment_times(kafka.bootstrap))

    assert found == {"config": (WEEK_MS, NEVER_MS), "offset": (SEGMENT_MS, COMPACTION_LAG_MS), "status": (7_200_000, NEVER_MS)}
