"""A released import path of two consumer errors."""

from odradek.client.consumer.errors import NoOffset, RecordsLost

__all__ = ["NoOffset", "RecordsLost"]
