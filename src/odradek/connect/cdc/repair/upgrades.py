"""Finds the topics in which an earlier release has written other types than its catalog published.

After `ALTER TABLE items ALTER id TYPE int`, such a release kept the registered `long` for the key. The source now writes `int`, which
gives each row other key bytes, although the table's definition is the same as at the last check. So the topic needs one full repair.
"""

from __future__ import annotations

import asyncio

from odradek.connect.cdc.common.capture import Capture
from odradek.connect.cdc.common.incremental import UnreadableTable
from odradek.connect.converters.registry_converter import RegistryConverter
from odradek.connect.data.database_table import Table
from odradek.connect.data.errors import DataError
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.tasks.conversion import SourceOutlet


async def may_have_kept_types(capture: Capture, outlet: SourceOutlet, table: Table) -> bool:
    """It is also true if the table or its subjects cannot be read. Raises RetriableError during an outage."""
    try:
        builder = await capture.in_thread(lambda: capture.builder(table))
        for converter, schema in zip(outlet.converters, (builder.key_schema, builder.schema), strict=True):
            if schema is None or not isinstance(converter, RegistryConverter):
                continue
            if await asyncio.to_thread(converter.may_have_kept_types, builder.topic, schema):
                return True
    except RetriableError:
        raise
    except (ConnectError, DataError, UnreadableTable):
        return True
    return False
