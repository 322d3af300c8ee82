"""Admin operations on a cluster's role as a primary or a standby. Only Odradek has them."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import final

from odradek.base.error_codes import ErrorCode
from odradek.client.admin.core.cluster_calls import WHOLE_CLUSTER
from odradek.client.admin.core.config_calls import DescribeSettings, Resource
from odradek.client.admin.core.standby_calls import StandbyCommand, StandbyQuery
from odradek.client.admin.requesting import Asking
from odradek.client.connection.core.keyed_call import Outcomes
from odradek.client.connection.core.lookups import ControllerLookup, each_broker
from odradek.client.errors import BrokerError
from odradek.config.resource_type import ResourceType
from odradek.protocol import standby
from odradek.protocol.node_problems import PROBLEMS_KEY
from odradek.protocol.standby import Json, SavedRecords, StandbyStatus


@final
class Standby:
    """`admin.standby`: the role of an Odradek cluster. A command only stores a request, and `status` shows its progress."""

    __slots__ = ("_questions",)

    def __init__(self, questions: Asking) -> None:
        self._questions = questions

    async def status(self) -> StandbyStatus | None:
        """The cluster's role and its consistent point. None if the cluster does not support standbys, as Apache Kafka does not.

        >>> (await admin.standby.status()).role
        'primary'
        """
        query: StandbyQuery[str] = StandbyQuery({"op": standby.STATUS}, ControllerLookup(is_monotonic=True))
        try:
            result = await self._questions.one(query, WHOLE_CLUSTER)
        except BrokerError as error:
            # Another implementation of the protocol may return its settings, which are not JSON.
            if error.code in (ErrorCode.UNSUPPORTED_VERSION, ErrorCode.INVALID_CONFIG):
                return None
            raise
        return StandbyStatus.from_json(result)

    async def promote(
        self,
        *,
        force: bool = False,
        detach: bool = False,
        allow_inconsistent: bool = False,
        later_point: bool = False,
        discard_unsaved: bool = False,
    ) -> None:
        """Start a planned switch, which stops the primary and loses nothing. On a primary, this changes nothing.

        `force` returns to the consistent point without waiting for the primary. `detach` does the same, and never stops the primary.
        `allow_inconsistent` accepts a standby that has no point yet. `later_point` returns to the status's `later_point_ms` instead.
        The records after the point are first saved in files, unless `discard_unsaved` is set.

        >>> await admin.standby.promote()
        """
        command = {"op": standby.PROMOTE, "force": force, "detach": detach, "allow_inconsistent": allow_inconsistent}
        await self._send({**command, "later_point": later_point, "discard_unsaved": discard_unsaved})

    async def cancel_promotion(self) -> None:
        """Cancel a promotion that is still waiting, so that the primary accepts writes again.

        >>> await admin.standby.cancel_promotion()
        """
        await self._send({"op": standby.CANCEL})

    async def follow(self, servers: str, settings: Mapping[str, str], *, is_dry_run: bool = False) -> None:
        """Make this cluster a standby of the cluster at `servers`, to which its brokers connect with the security `settings` of a client.

        >>> await admin.standby.follow("west-1:9092", {})
        """
        await self._send({"op": standby.FOLLOW, "servers": servers, "settings": dict(settings)}, is_dry_run=is_dry_run)

    async def remove(self, cluster_id: str, *, is_dry_run: bool = False) -> None:
        """End the lease of one of this primary's standbys. If that standby still runs, it stops following. An unknown id changes nothing.

        >>> await admin.standby.remove("MkU3OEVBNTcwNTJENDM2Qg")
        """
        await self._send({"op": standby.REMOVE, "cluster_id": cluster_id}, is_dry_run=is_dry_run)

    async def forget_backup(self, url: str, *, is_forced: bool = False, is_dry_run: bool = False) -> None:
        """Stop reporting a continuous backup that no longer runs, and end its lease. The bucket is not changed.

        With `is_forced`, its service may still run, and then copies everything again.

        >>> await admin.standby.forget_backup("s3://backups/old")
        """
        await self._send({"op": standby.FORGET_BACKUP, "url": url, "is_forced": is_forced}, is_dry_run=is_dry_run)

    async def saved(self, broker_ids: Collection[int]) -> Outcomes[int, list[SavedRecords]]:
        """The divergent records that each broker saved when the cluster rejoined or was promoted.

        >>> saved = (await admin.standby.saved([1])).all()
        """
        outcomes = await self._questions.each_prompt(StandbyQuery({"op": standby.SAVED}, each_broker()), broker_ids)
        files = {broker_id: [SavedRecords(**file) for file in result["saved"]] for broker_id, result in outcomes.done.items()}
        return Outcomes(files, outcomes.refused)

    async def _send(self, command: Json, *, is_dry_run: bool = False) -> None:
        await self._questions.one(StandbyCommand(command, is_dry_run=is_dry_run), WHOLE_CLUSTER)


async def optional_status(questions: Asking, broker_id: int) -> StandbyStatus | None:
    """The status for an overview, or None if the broker does not return it promptly.

    Apache Kafka logs an error for each query, so this first requests a setting that only Odradek has.
    """
    resource = Resource(ResourceType.BROKER, str(broker_id))
    settings = await questions.each_prompt(DescribeSettings([PROBLEMS_KEY]), [resource])
    if PROBLEMS_KEY not in settings.done.get(resource, ()):
        return None
    outcomes = await questions.each_prompt(StandbyQuery({"op": standby.STATUS}, each_broker()), [broker_id])
    return StandbyStatus.from_json(outcomes.done[broker_id]) if outcomes.done else None
