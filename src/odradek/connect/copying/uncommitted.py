"""The changes that a copy has written since its last commit.

A transactional target can reject a change long after `write` has returned, when it applies the whole transaction. It then names the change
by its place, such as the third row of the second batch. This file turns that place back into the change, so that the sink can retry it.
"""

from __future__ import annotations

import pickle
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from operator import attrgetter
from tempfile import SpooledTemporaryFile
from typing import Final, final

from odradek.connect.copying.decoding import Change
from odradek.connect.plugin.row_target import LateRejection

_MEMORY_BYTES_MAX: Final = 1 << 20


@final
class UncommittedChanges:
    """A large transaction moves to a temporary file, which only this object reads."""

    def __init__(self) -> None:
        self._file: SpooledTemporaryFile[bytes] | None = None
        self._batch_starts: list[int] = []

    def add(self, changes: Sequence[Change]) -> None:
        if self._file is None:
            self._file = SpooledTemporaryFile(_MEMORY_BYTES_MAX)  # noqa: SIM115
        self._batch_starts.append(self._file.tell())
        self._file.write(pickle.dumps(changes, pickle.HIGHEST_PROTOCOL))

    def find(self, rejections: Iterable[LateRejection]) -> Iterator[list[tuple[bytes, str, Change]]]:
        """Yield the record key, the problem and the change of each rejection, batch by batch."""
        for batch, of_batch in groupby(sorted(rejections), attrgetter("batch")):
            assert self._file is not None, "a rejected change was written"
            self._file.seek(self._batch_starts[batch])
            changes: Sequence[Change] = pickle.load(self._file)
            upserts = [change for change in changes if change[2] is not None]
            deletes = [change for change in changes if change[2] is None]
            found = []
            for rejection in of_batch:
                change = (deletes if rejection.is_delete else upserts)[rejection.position]
                found.append((change[0], rejection.problem, change))
            yield found

    def clear(self) -> None:
        if self._file is not None:
            self._file.close()
        self._file, self._batch_starts = None, []
