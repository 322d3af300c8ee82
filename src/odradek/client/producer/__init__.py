"""The asyncio producer. Its pure logic is in `core`."""

from typing import TYPE_CHECKING

from odradek.base.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from odradek.client.errors import BufferFull
    from odradek.client.producer.producer import Producer
else:
    __getattr__ = lazy_exports(__name__, {"BufferFull": "odradek.client.errors", "Producer": "odradek.client.producer.producer"})

__all__ = ["BufferFull", "Producer"]
