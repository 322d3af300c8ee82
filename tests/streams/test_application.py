"""The processing guarantee of each way to create an application."""

import pytest

from odradek.base.errors import SettingError
from odradek.streams import Streams
from odradek.streams.settings import StreamsSettings


def test_exactly_once_needs_no_setting_and_the_constructor_keeps_its_default():
    given = {"bootstrap.servers": "127.0.0.1:9092"}
    apps = [Streams.exactly_once("app", given), Streams("app", given)]
    assert [StreamsSettings("app", app.settings).is_exactly_once for app in apps] == [True, False]


def test_exactly_once_rejects_another_guarantee():
    with pytest.raises(SettingError, match="at_least_once"):
        Streams.exactly_once("app", {"processing.guarantee": "at_least_once"})
