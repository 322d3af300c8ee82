"""The name of a file with bytes that recovery has removed from a log.

Apache Kafka and earlier releases ignore the suffix. The name starts with an offset, so the file moves and is deleted with its log.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from odradek.storage.files.names import offset_name

TRUNCATED_SUFFIX: Final = ".truncated"
_NAME: Final = re.compile(rf"(\d{{20}})\.(\d+)-(\d+)-(\d+){re.escape(TRUNCATED_SUFFIX)}", re.ASCII)


class TruncatedFile(NamedTuple):
    """`last_offset` and `last_crc` identify the last intact batch, even if a full disk kept it out of the file."""

    first_offset: int
    last_offset: int
    last_crc: int
    max_timestamp: int

    @property
    def name(self) -> str:
        return f"{offset_name(self.first_offset)}.{self.last_offset}-{self.last_crc}-{self.max_timestamp}{TRUNCATED_SUFFIX}"


def truncated_files_in(names: list[str]) -> set[TruncatedFile]:
    matches = (_NAME.fullmatch(name) for name in names if name.endswith(TRUNCATED_SUFFIX))
    return {TruncatedFile(*map(int, match.groups())) for match in matches if match is not None}
