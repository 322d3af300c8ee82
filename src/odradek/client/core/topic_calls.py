"""A released import path of `NewTopic`."""

from odradek.client.admin.core.topic_calls import NewTopic

__all__ = ["NewTopic"]
