"""The text of a warning about a failed record."""

from odradek.sql.engines.streaming.processing_log import summary_of


def test_causes_that_quote_each_other_appear_once():
    assert summary_of("Cannot read t", ("Cannot read t. Too large.", "Too large.", "Got 9")) == "Cannot read t. Too large. Got 9"
