"""The asyncio consumer. Its pure logic is in `core`."""

from typing import TYPE_CHECKING

from odradek.base.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from odradek.client.consumer.consumer import Consumer
else:
    __getattr__ = lazy_exports(__name__, {"Consumer": "odradek.client.consumer.consumer"})

__all__ = ["Consumer"]
