"""Reports in a sink task's status that it writes Debezium's encodings only because its record has the defaults of data format 8."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import final

from odradek.connect.core.upgrades import DECODE_DEBEZIUM_TYPES, has_former_default
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import Schema
from odradek.connect.transforms.part import BySchema


@final
class KeptEncodings:
    def __init__(self, config: Mapping[str, str]) -> None:
        self.notice = ""
        self._is_watching = has_former_default(config, DECODE_DEBEZIUM_TYPES)
        self._has_encodings: BySchema[bool] = BySchema(_has_encodings)

    def on_records(self, records: Sequence[ConnectRecord]) -> None:
        if not self._is_watching:
            return
        for record in records:
            if record.value_schema is not None and self._has_encodings[record.value_schema]:
                self._is_watching = False
                self.notice = (
                    f"The target gets Debezium's encodings instead of the dates, times or decimals of the topic {record.original_topic}, "
                    f"because an earlier release created this connector. Set {DECODE_DEBEZIUM_TYPES} to true to write them as values, "
                    "or to false if your readers decode them."
                )
                return


def _has_encodings(schema: Schema) -> bool:
    # Only a sink that has this module loaded already has the setting.
    from odradek.connect.transforms.change_rows import is_encoded

    inner = [*schema.by_name.values(), schema.items]
    return is_encoded(schema) or any(_has_encodings(part) for part in inner if part is not None)
