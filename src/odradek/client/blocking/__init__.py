"""The clients without `await`, for programs that have no event loop. Each client runs one in a background thread.

with Producer("127.0.0.1:9092") as producer:
    written = producer.send("orders", b'{"order": 1}').result()

with Consumer("127.0.0.1:9092", group_id="billing") as consumer:
    consumer.subscribe("orders")
    for record in consumer:
        print(record.value)
"""

from typing import TYPE_CHECKING

from odradek.base.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from odradek.client.blocking.admin import Admin
    from odradek.client.blocking.consumer import Consumer
    from odradek.client.blocking.producer import Producer
    from odradek.client.blocking.share_consumer import ShareConsumer
else:
    __getattr__ = lazy_exports(
        __name__,
        {
            "Admin": "odradek.client.blocking.admin",
            "Consumer": "odradek.client.blocking.consumer",
            "Producer": "odradek.client.blocking.producer",
            "ShareConsumer": "odradek.client.blocking.share_consumer",
        },
    )

__all__ = ["Admin", "Consumer", "Producer", "ShareConsumer"]
