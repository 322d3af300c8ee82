"""The public import path of the barrier for applications, which need only Write and Read on the topic `PREFIX.barrier`."""

from odradek.changes.channels import REQUEST_KEY
from odradek.client.history.source_groups.barrier import READING, RESPONSE_KEY, await_barrier

__all__ = ["READING", "REQUEST_KEY", "RESPONSE_KEY", "await_barrier"]
