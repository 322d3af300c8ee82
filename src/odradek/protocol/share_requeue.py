"""Odradek's extension that returns a job from a share group's DLQ to its queue, at its original offset.

Nothing is appended to the topic, so no other group receives the job again, and every vendor's share consumer gets it as a first delivery.
A client sends the offsets as acknowledgements of the type `REQUEUE`, which other brokers reject with INVALID_REQUEST. The partition's
leader passes them to the share coordinator as batches in the state `REQUEUED`, in a write that has no other batches.
"""

from typing import Final

REQUEUE: Final = 100
REQUEUED: Final = 100
