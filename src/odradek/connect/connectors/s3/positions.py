"""The objects in which the S3 sink stores its positions if the clock decides which records share an object.

The range of records, and the time by which each was filed, is stored before their objects. After a crash, the sink writes the same objects
again. Otherwise the records alone decide, and an object's name is its position.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import Final, final

from odradek.connect.connectors.s3.settings import S3Settings
from odradek.connect.connectors.s3.store import RenewingStore, store_failure
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.positions import Move, Slot, TargetPosition

# Hive, Spark and Athena skip a folder whose name starts with an underscore.
FOLDER: Final = "_odradek_positions"
_MARKER: Final = ".marker"


@final
class PositionObjects:
    """One position and one marker (see `bucket_watch`) for each run. Its methods raise RetriableError and ConnectError."""

    def __init__(self, settings: S3Settings) -> None:
        self._stores = RenewingStore(settings)
        self._folder = "/".join([*filter(None, settings.topics_dir.split("/")), FOLDER])

    async def read(self, slots: Collection[Slot]) -> dict[Slot, TargetPosition]:
        found = {slot: await asyncio.to_thread(self._read, self._path(slot), None) for slot in slots}
        return {slot: TargetPosition.parse(text) for slot, text in found.items() if text is not None}

    async def store(self, move: Move) -> None:
        """It is not conditional, because many stores lack that. `Archive` keeps a replaced task from destroying records."""
        await asyncio.to_thread(self._store, self._path(move.slot), move.new.text)

    async def read_marker(self, slot: Slot, *, if_denied: int) -> int | None:
        text = await asyncio.to_thread(self._read, self._path(slot) + _MARKER, str(if_denied))
        return None if text is None else int(text)

    async def store_marker(self, slot: Slot, time_s: int) -> None:
        await asyncio.to_thread(self._store, self._path(slot) + _MARKER, str(time_s))

    def _read(self, path: str, if_denied: str | None) -> str | None:
        import obstore
        from obstore.exceptions import BaseError, PermissionDeniedError

        try:
            return bytes(obstore.get(self._stores.current(), path).bytes()).decode()
        except FileNotFoundError:
            return None
        except PermissionDeniedError:
            # S3 also returns status 403 for a missing object if the user may not list the bucket.
            return if_denied
        except (BaseError, OSError) as error:
            raise store_failure(f"{path} was not read", error) from error

    def _store(self, path: str, text: str) -> None:
        import obstore
        from obstore.exceptions import BaseError, PermissionDeniedError

        try:
            with self._stores.sending(len(text)) as store:
                obstore.put(store, path, text.encode(), use_multipart=False)
        except PermissionDeniedError as error:
            remedy = f"Allow s3:PutObject and s3:GetObject on {self._folder}/*, or set positions.enabled=false"
            raise ConnectError(f"The sink stores its progress in {path}, but the bucket denies that. {remedy}") from error
        except (BaseError, OSError) as error:
            raise store_failure(f"{path} was not written", error) from error

    def _path(self, slot: Slot) -> str:
        return f"{self._folder}/{slot.partition.topic}-{slot.partition.partition}-{slot.run_id}"
