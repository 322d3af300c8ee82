"""Connect's times have milliseconds, and a converter that drops digits logs it."""

from datetime import UTC, datetime
from functools import partial

import pytest

from odradek.connect.converters.avro_schemas import change_for_writing
from odradek.connect.data import logical_types
from odradek.connect.data.logical_types import TIMESTAMP, as_base


@pytest.mark.parametrize("write", [partial(as_base, TIMESTAMP), change_for_writing(TIMESTAMP)], ids=["json", "avro"])
def test_truncation_is_logged_once(write, caplog):
    logical_types._warn_of_truncation.cache_clear()
    counts = []
    for microsecond in (123_000, 123_456, 123_457):
        write(datetime(2026, 1, 1, microsecond=microsecond, tzinfo=UTC))
        counts.append(caplog.text.count("truncated to milliseconds"))

    assert counts == [0, 1, 1]
