"""A stored setting means the same wherever it is read: every reader parses it with the setting's own rules, which trim white space."""

import pytest

from odradek.base.errors import SettingError
from odradek.config.resource_type import ResourceType
from odradek.config.settings import Settings
from odradek.config.topic.remote_rules import has_remote_storage
from odradek.config.topic.table import validate_topic_overrides
from odradek.controller.topic_defaults import TopicDefaults
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import EMPTY_IMAGE
from odradek.protocol.internal_records.metadata import ConfigRecord

SPELLINGS = ["true ", " TRUE", "true\n"]


@pytest.mark.parametrize("text", SPELLINGS)
def test_remote_storage_stays_enabled(text):
    overrides = {"remote.storage.enable": text}

    assert has_remote_storage(overrides)
    with pytest.raises(SettingError, match="It is invalid to disable remote storage"):
        validate_topic_overrides({}, Settings({}, {}), overrides)


@pytest.mark.parametrize("text", SPELLINGS)
def test_controller_sees_that_unclean_elections_are_enabled(text):
    delta = MetadataDelta(EMPTY_IMAGE)
    delta.replay(ConfigRecord(resource_type=ResourceType.BROKER, resource_name="", name="unclean.leader.election.enable", value=text))

    assert TopicDefaults().is_unclean_election_enabled(delta.apply(1, 1), "orders")
