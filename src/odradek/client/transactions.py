"""A released import path of `Fenced`."""

from odradek.client.errors import Fenced

__all__ = ["Fenced"]
