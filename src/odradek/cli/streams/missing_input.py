"""The check that `rebuild` and `reset` make before they delete state: does the input still have the records to compute it again?"""

from __future__ import annotations

import argparse
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.cli.problems import CommandFailed
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import BrokerError

if TYPE_CHECKING:
    from odradek.streams.edits.verdicts import Comparison

FLAG: Final = "--accept-missing-input"
_POLICY: Final = "cleanup.policy"


@dataclass(frozen=True, slots=True, kw_only=True)
class StateInputs:
    """The topics that state is computed from. `tables` and `lost` (recreated, or without their offsets) are among them."""

    topics: Collection[str]
    tables: Collection[str] = ()
    lost: Collection[str] = ()


def add_missing_input_argument(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(FLAG, action="store_true", help="compute the state from the records that are left")


def state_inputs(comparison: Comparison) -> StateInputs:
    sources = [source for holder in comparison.holders if holder.spec is not None for source in holder.inputs]
    topics_of = comparison.deployed.topics_of
    tables = topics_of([source for source in sources if source.is_table])
    return StateInputs(topics=topics_of(sources), tables=tables, lost=comparison.lost_inputs())


async def missing_input(admin: AdminClient, inputs: StateInputs, starts: Mapping[TopicPartition, int]) -> list[str]:
    """The reasons why records may be missing. `starts` has the log start offsets of the topics that are read again. Raises ClientError."""
    topics = sorted({partition.topic for partition in starts}.intersection(inputs.topics))
    if not topics:
        return []
    described = await admin.topic_settings(topics, [_POLICY])
    for error in described.refused.values():
        if not isinstance(error, BrokerError) or error.code != ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise error
    reasons = []
    for topic in topics:
        settings = described.done.get(topic)
        policy = "delete" if settings is None else settings[_POLICY].value or ""
        deleted = sum(offset for partition, offset in starts.items() if partition.topic == topic)
        if deleted and "delete" in policy:
            reasons.append(f"retention or a user has deleted the first {deleted} offsets of {topic}")
        if "compact" in policy and topic not in inputs.tables:
            reasons.append(f"{topic} is compacted, so it may have only the latest record of each key")
        if settings is None and topic not in inputs.tables:
            reasons.append(f"{topic} may be compacted, and you need the ACL DescribeConfigs on it to check that")
        if topic in inputs.lost:
            reasons.append(f"{topic} was recreated, or its offsets were deleted or expired, after the state was computed from it")
    return reasons


def require_accepted(reasons: Sequence[str], options: argparse.Namespace, what: str, alternative: str) -> None:
    """Raise CommandFailed if records may be missing and the user has not accepted that."""
    if reasons and not options.accept_missing_input:
        raise CommandFailed(
            f"cannot {what}: its input may no longer have all the records that its state was computed from",
            why="; ".join(reasons),
            help_line=f"{alternative}, or add {FLAG} to compute the state from the records that are left",
        )
