"""Keeps a stored link protected, and lets the primary see how far its standby is in a rotation of the cluster secret.

Suppose both clusters share a secret, and an operator is about to retire it on the primary. The primary has no address of its standby, so
the standby's active controller reports which secrets its brokers accept. `odradek cluster secret retire` waits for that report.

The same task replaces a link that 0.6.0 has stored in clear text, or that is encrypted with the previous secret (`link_protection`).
If the link is encrypted with a generated key, the task gives that key to every broker (`link_keys`).
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final, final

from odradek.broker.standby import link_protection
from odradek.broker.standby.parts import CALL_ERRORS, StandbyParts, reason_of
from odradek.broker.standby.primary_client import PrimaryClient
from odradek.config.broker.standby_link import ENCRYPTED, KEY_ID, StandbyLink
from odradek.metadata import standby_state as stored
from odradek.metadata.standby_state import is_restored_standby, standby_state, standby_values
from odradek.protocol import standby
from odradek.protocol.standby import Json

log = logging.getLogger(__name__)

INTERVAL_S: Final = 2.0


@final
class LinkKeeper:
    """Runs on the active controller until the stored link changes."""

    def __init__(self, parts: StandbyParts, link_text: str) -> None:
        self._parts = parts
        self._link_text = link_text
        self._link = StandbyLink.from_text(link_text)
        self._is_protected = False
        # The registrations of the brokers that have the link's generated key, as broker id and epoch.
        self._key_holders: set[tuple[int, int]] = set()
        self._client: PrimaryClient | None = None

    async def run(self) -> None:
        # Only a primary of `odradek up --secure` has a cluster secret, and it requires this protocol.
        may_share_secret = self._link.settings.get("security.protocol", "").upper() == "SASL_SSL"
        key_id = self._link.settings.get(KEY_ID)
        try:
            while may_share_secret or key_id is not None or not self._is_protected:
                try:
                    if key_id is not None:
                        await self._keep_key_shared(key_id)
                    if not self._is_protected:
                        await self._protect()
                    image = self._parts.image
                    if may_share_secret and standby_state(image).role == stored.STANDBY and not is_restored_standby(image):
                        await self._report_secrets()
                except CALL_ERRORS as error:
                    # The driver reports a link that does not work.
                    log.debug("the link to the other cluster was not checked", extra={"reason": reason_of(error)})
                await asyncio.sleep(INTERVAL_S)
        finally:
            if self._client is not None:
                self._client.close()
                self._client = None

    async def _protect(self) -> None:
        wanted = link_protection.protected(self._link, self._parts.configuration.static, self._parts.link_keys)
        if wanted == self._link:
            self._is_protected = True
            return
        wanted_text = wanted.to_text()
        if KEY_ID in wanted.settings:
            await self._share_key(wanted.settings[KEY_ID])
        if ENCRYPTED not in self._link.settings or KEY_ID in self._link.settings or KEY_ID in wanted.settings:
            # A broker with another key would stop copying.
            reports = await self._query_brokers({"op": standby.SECRETS, "link": wanted_text})
            if not reports or not all(report is not None and report["opens_link"] for report in reports.values()):
                return
        for name in (stored.LINK, stored.PREDECESSOR_LINK):
            await self._replace(name, self._link_text, wanted_text)

    async def _keep_key_shared(self, key_id: str) -> None:
        brokers = self._parts.image.cluster.brokers
        running = {(broker_id, broker.epoch) for broker_id, broker in brokers.items() if not broker.is_fenced}
        if not running <= self._key_holders or self._parts.link_keys.find(key_id) is None:
            holder_ids = await self._share_key(key_id)
            self._key_holders = {(broker_id, epoch) for broker_id, epoch in running if broker_id in holder_ids}

    async def _share_key(self, key_id: str) -> set[int]:
        """Get the key from a broker if this node lacks it, and give it to all. Return the brokers that have it."""
        keys = self._parts.link_keys
        query = {"op": standby.LINK_KEY, "id": key_id}
        if keys.find(key_id) is None:
            for report in (await self._query_brokers(query)).values():
                if report is not None and report["key"] is not None:
                    keys.add(report["key"])
        key = keys.find(key_id)
        reports = {} if key is None else await self._query_brokers({**query, "key": key})
        return {broker_id for broker_id, report in reports.items() if report is not None}

    async def _report_secrets(self) -> None:
        reports = await self._query_brokers({"op": standby.SECRETS})
        brokers = {str(broker_id): report and [report["uses"], report["accepts"]] for broker_id, report in reports.items()}
        accepted = {secret_id for report in reports.values() if report is not None for secret_id in report["accepts"]}
        if self._client is None:
            self._client = PrimaryClient(self._parts, self._link, lambda: standby_state(self._parts.image).peer_servers)
        sender = {"cluster_id": self._parts.cluster_id, "primary_id": standby_state(self._parts.image).peer_id}
        await self._client.command({"op": standby.SECRETS, **sender, "brokers": brokers})
        retired = accepted.intersection((await self._client.query({"op": standby.SECRETS}))["retired"])
        before = standby_values(self._parts.image).get(stored.RETIRED_SECRETS)
        await self._replace(stored.RETIRED_SECRETS, before, ", ".join(sorted(retired)) or None)

    async def _query_brokers(self, query: Json) -> dict[int, Json | None]:
        """The response of every registered broker, or None if it has none."""

        async def query_broker(broker_id: int) -> Json | None:
            try:
                return await self._parts.query_broker(broker_id, query)
            except CALL_ERRORS:
                return None

        broker_ids = sorted(self._parts.image.cluster.brokers)
        return dict(zip(broker_ids, await asyncio.gather(*map(query_broker, broker_ids)), strict=True))

    async def _replace(self, name: str, before: str | None, after: str | None) -> None:
        """Store a value, unless a command has changed it meanwhile."""
        driver = self._parts.controller
        if after != before and await driver.wait_until_writable() and standby_values(driver.controller.image).get(name) == before:
            await driver.commit([stored.value_record(name, after)])
