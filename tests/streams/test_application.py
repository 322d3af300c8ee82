"""The processing guarantee of each way to create an application."""

import pytest

from odradek.base.errors import SettingError
from odradek.streams import Streams
from odradek.streams.settings import StreamsSettings


def test_exactly_once_needs_no_setting():
    given = {"bootstrap.servers": "127.0.0.1:9092"}
    apps = [Streams.exactly_once("app", given), Streams("app", given), Streams("app", given | {"processing.guarantee": "at_least_once"})]
    settings = [StreamsSettings("app", app.settings) for app in apps]
    assert [(one.is_exactly_once, one.commit_interval_ms) for one in settings] == [(True, 100), (True, 100), (False, 30_000)]


def test_exactly_once_rejects_another_guarantee():
    with pytest.raises(SettingError, match="at_least_once"):
        Streams.exactly_once("app", {"processing.guarantee": "at_least_once"})
