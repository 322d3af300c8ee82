"""A Streams application written against release 862d266. Do not change it: `processing_release.py` stores its state.

    python released_application.py BOOTSTRAP BACKEND [LAST_ID]

With LAST_ID, it commits only once, when it stops after that sale. The repartition records of that transaction therefore stay unread.
"""

import os
import signal
import sys

from odradek.streams import Streams, hours, minutes, tumbling

bootstrap, backend, *last_id = sys.argv[1:]
settings = {
    "bootstrap.servers": bootstrap,
    "state.backend": backend,
    "state.dir": "state",
    "processing.guarantee": "exactly_once_v2",
    "session.timeout.ms": "6000",
    "heartbeat.interval.ms": "500",
    "transaction.timeout.ms": "600000",
    "commit.interval.ms": "300000" if last_id else "100",
}


def stop_after_last(sale):
    if [str(sale["id"])] == last_id:
        os.kill(os.getpid(), signal.SIGTERM)


def add(sale, total):
    return {"ids": [*total["ids"], sale["id"]], "cents": total["cents"] + sale["cents"]}


app = Streams(f"totals-{backend}", settings=settings)
by_shop = (
    app.stream("sales", value=dict)
    .peek(stop_after_last)
    .select_key(lambda key, sale: sale["shop"])
    .repartition(partitions=2)
    .group_by_key()
)
by_shop.aggregate(lambda: {"ids": [], "cents": 0}, add, "totals").to_stream().to(f"{backend}-totals")
(
    by_shop.windowed_by(tumbling(minutes(1), grace=hours(1)))
    .count("counts")
    .to_stream()
    .map(lambda window, count: (f"{window.key}@{window.start}", {"count": count}))
    .to(f"{backend}-counts")
)
app.run()
