"""Copies the offsets of sinks that have no running task to the offset store.

These copies are absent in data format 9. A task makes them when it receives its partitions (`tasks/position_backup.py`). But a file sink
that is stopped at offset 500 has no task, and one whose target is down fails before it joins its group. Their offsets would expire after
a week, and they would write 500 records again. The leader therefore checks each sink without copies once.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from odradek.base.errors import SettingError
from odradek.changes.copy_config import COPY_ID
from odradek.client.errors import ClientError
from odradek.connect.store.errors import StoreFailed
from odradek.connect.worker.connectors import Connectors
from odradek.connect.worker.offsets import ConnectorOffsets
from odradek.web.refusal import HttpRefusal

log = logging.getLogger("odradek.connect")

CHECK_S: Final = 2.0
RETRY_S: Final = 60.0


async def adopt_positions(connectors: Connectors, offsets: ConnectorOffsets) -> None:
    """Run until cancelled."""
    checked: set[str] = set()
    while True:
        configs = connectors.store.state.configs.connectors
        checked.intersection_update(configs)
        unchecked = {name: config for name, config in configs.items() if name not in checked and connectors.membership.place.is_leading}
        for name, config in unchecked.items():
            try:
                # A sink of CREATE SINK stores its offsets in its target.
                if connectors.kind(config) == "sink" and COPY_ID not in config:
                    await offsets.adopt(name)
                checked.add(name)
            except (ClientError, HttpRefusal, SettingError, StoreFailed, TimeoutError) as error:
                log.info("a sink's offsets were not copied to the offset store", extra={"connector": name, "reason": str(error)})
        await asyncio.sleep(CHECK_S if checked.issuperset(unchecked) else RETRY_S)
