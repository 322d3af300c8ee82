"""Reports in a sink task's status that it has received null or zero in place of a value such as NaN."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, final

from odradek.client import ConsumerRecord
from odradek.serde.substitutes import substituted_columns

_TOPICS_MAX: Final = 20
_COLUMNS_CHARACTERS_MAX: Final = 200


@final
class SinkSubstitutes:
    """The notice has the first such record of each topic, and lasts until the task restarts."""

    def __init__(self) -> None:
        self._notices: dict[str, str] = {}

    @property
    def notice(self) -> str:
        return "\n".join(self._notices.values())

    def on_records(self, records: Sequence[ConsumerRecord]) -> None:
        for record in records:
            if record.headers and record.topic not in self._notices and len(self._notices) < _TOPICS_MAX:
                self._check(record)

    def _check(self, record: ConsumerRecord) -> None:
        columns = substituted_columns(record.headers)
        if columns:
            self._notices[record.topic] = (
                f"The change event at offset {record.offset} of {record.topic}-{record.partition} has null or zero instead of a value "
                f"that does not fit its type, in the columns {columns[:_COLUMNS_CHARACTERS_MAX]}. List them in the source's TEXT COLUMNS."
            )
