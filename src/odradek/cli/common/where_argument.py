"""The value of `--where`."""

from __future__ import annotations

import argparse

from odradek.base.errors import InvalidInput
from odradek.cli.common.time_zones import check_unambiguous
from odradek.toolkit.selection.condition import condition, timestamp_literals
from odradek.toolkit.selection.record_filter import Predicate


def where_condition(text: str) -> Predicate:
    """Raises InvalidInput if the condition is invalid, or compares the timestamp with a time that needs a zone."""
    predicate = condition(text)
    try:
        for literal in timestamp_literals(text):
            check_unambiguous(literal)
    except argparse.ArgumentTypeError as error:
        raise InvalidInput(str(error)) from error
    return predicate
