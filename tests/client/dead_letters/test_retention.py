"""The creation of DLQ topics on a cluster that rejects their settings."""

import asyncio

import pytest

from odradek.client import Admin, BrokerError, ErrorCode, NewTopic
from odradek.client.dead_letters.retention import create_dlq_topic, read_expiry


def test_topic_gets_the_default_retention_and_a_warning_when_a_policy_rejects_unlimited_retention(kafka, monkeypatch, caplog):
    create_topics = Admin.create_topics

    async def create_with_policy(admin, topics):
        if "denied.dlq" in topics:
            raise BrokerError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, "denied")
        if any(topic.settings for topic in topics.values()):
            raise BrokerError(ErrorCode.POLICY_VIOLATION, "retention is limited")
        return await create_topics(admin, topics)

    async def create(name):
        async with Admin(kafka.bootstrap) as admin:
            await create_dlq_topic(admin, name, NewTopic())
            return await read_expiry(admin, name)

    monkeypatch.setattr(Admin, "create_topics", create_with_policy)

    assert asyncio.run(create("hosted.dlq")).sentence == "hosted.dlq deletes open dead letters after 7 days"
    assert "its records will expire: hosted.dlq" in caplog.text
    with pytest.raises(BrokerError, match="denied"):
        asyncio.run(create("denied.dlq"))
