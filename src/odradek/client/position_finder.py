"""A released import path of two consumer errors."""

from odradek.client.consumer.position_finder import NoOffset, RecordsLost

__all__ = ["NoOffset", "RecordsLost"]
