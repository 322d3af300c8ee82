"""Transforms whole records with a JSONata expression, with the configuration of kafka-connect-jsonata."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import ClassVar, Final, final

from odradek.base.errors import SettingError
from odradek.base.install_hint import install_command
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.settings import setting
from odradek.connect.transforms.jsonata_records import RecordDocument

_NULL_TEST: Final = re.compile(r"\b(key|value|timestamp|keySchema|valueSchema)\s*!?=\s*null\b|\bnull\s*!?=\s*(?:\$+\.)?(key|value)\b")


@dataclass(frozen=True, kw_only=True)
class JsonataSettings:
    """The settings of `JsonataTransformation`."""

    expr: str = setting("The JSONata expression. It returns the new record, or null to drop the record.", default="")
    timeout_ms: int = setting("The longest time that the expression may take for one record.", default=5_000, minimum=1)
    max_depth: int = setting("The deepest recursion of the expression.", default=1_000, minimum=1)


@final
class JsonataTransformation:
    """`io.yokota.kafka.connect.transform.jsonata.JsonataTransformation`."""

    settings_class: ClassVar = JsonataSettings

    def __init__(self, settings: JsonataSettings) -> None:
        try:
            import jsonata
        except ImportError as error:
            raise SettingError(f"JsonataTransformation needs jsonata-python: {install_command('rules')}") from error
        try:
            self._expression = jsonata.Jsonata(settings.expr or "$")
        except Exception as error:  # the parser also raises built-in exceptions
            raise SettingError(f"expr={settings.expr} is not a valid JSONata expression: {error}") from error
        # Only an explicit null drops a record. An undefined result, as from a misspelled name, is an error.
        self._expression.set_output_convert_nulls(False)
        self._utils = jsonata.Utils
        self._settings = settings
        # The Java transformation omits a tombstone's value, and its engine finds `value = null` true, unlike standard JSONata.
        # The parts that the expression compares with null are therefore null instead of absent.
        self._nulls = {left or right: self._utils.NULL_VALUE for left, right in _NULL_TEST.findall(settings.expr)}

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """The record that the expression returns. Raises DataError if the evaluation fails or exceeds a limit."""
        conversion = RecordDocument(record, self._utils.NULL_VALUE)
        document = self._nulls | conversion.document()
        frame = self._expression.create_frame()
        frame.set_runtime_bounds(self._settings.timeout_ms, self._settings.max_depth)
        try:
            result = self._expression.evaluate(document, frame)
        except Exception as error:  # the library's functions also raise built-in exceptions
            raise DataError(f"cannot evaluate the JSONata expression: {error}") from error
        return None if result is self._utils.NULL_VALUE else conversion.record_of(self._utils.convert_nulls(result))
