"""Runs a record handler as a service, with retries, a dead letter queue, signals, probes and metrics. docs/handlers.md is the guide."""

from odradek.client.processing.core.retry import Retry
from odradek.client.processing.errors import RetryAfter
from odradek.worker.outputs import send
from odradek.worker.worker import Worker

__all__ = ["Retry", "RetryAfter", "Worker", "send"]
