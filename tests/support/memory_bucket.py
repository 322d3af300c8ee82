"""A store of objects in memory that does what stores do: it is busy, loses its response to what it has done, forgets for a moment what it
has, and is gone altogether.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from itertools import islice

from odradek.buckets.bucket import StoredObject
from odradek.storage.tiered.store import NotInStore, StoreRefused, StoreUnavailable

# After a write an object may be missing for as many looks.
LATE_LOOKS_MAX = 3


class MemoryBucket:
    """`fault_ratio` of the calls go wrong, in a way and at a moment that `rng` decides.

    While `refusal` is set, every call is told that.
    """

    def __init__(self, rng: random.Random | None = None, fault_ratio: float = 0.0) -> None:
        self.content: dict[str, bytes] = {}
        self.refusal: str | None = None
        self.fault_ratio = fault_ratio
        self.puts_count = 0
        # By suffix: for how many looks an object that was written is missing.
        self.late_looks: dict[str, int] = {}
        self._rng = rng or random.Random(0)
        self._late: dict[str, int] = {}

    def put(self, name: str, chunks: Iterator[bytes], size: int) -> None:
        self.puts_count += 1
        self._check()
        if self._is_fault():
            # Half an upload: nobody ever sees it.
            for _ in islice(chunks, 1):
                pass
            raise StoreUnavailable("the connection was reset in the middle of an upload")
        data = b"".join(chunks)
        assert len(data) == size
        self.content[name] = data
        if self._is_fault():
            self._late[name] = self._rng.randint(1, LATE_LOOKS_MAX)
        if name.rpartition(".")[2] in self.late_looks:
            self._late[name] = self.late_looks[name.rpartition(".")[2]]
        self._lose_response()

    def size(self, name: str) -> int:
        return len(self._find(name))

    def read(self, name: str, start: int, end: int) -> bytes:
        return self._find(name)[start:end]

    def stream(self, name: str, start: int, end: int) -> Iterator[bytes]:
        middle = (start + end) // 2
        yield self.read(name, start, middle)
        yield self.read(name, middle, end)

    def delete(self, names: Sequence[str]) -> None:
        self._check()
        for name in names:
            if self._is_fault():
                raise StoreUnavailable("503: reduce your request rate")
            self.content.pop(name, None)
        self._lose_response()

    def objects(self) -> Iterator[StoredObject]:
        self._check()
        yield from [StoredObject(name, len(data)) for name, data in self.content.items()]

    def _find(self, name: str) -> bytes:
        self._check()
        if self._is_fault():
            raise StoreUnavailable("503: reduce your request rate")
        late = self._late.get(name, 0)
        if late or name not in self.content:
            self._late[name] = max(0, late - 1)
            raise NotInStore(f"no object {name}")
        return self.content[name]

    def _check(self) -> None:
        if self.refusal is not None:
            raise StoreRefused(self.refusal)

    def _lose_response(self) -> None:
        if self._is_fault():
            raise StoreUnavailable("there was no response in time")

    def _is_fault(self) -> bool:
        return self._rng.random() < self.fault_ratio
