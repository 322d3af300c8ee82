"""The jobs in Quix Streams, with default settings. This runs in an environment without Odradek."""

from __future__ import annotations

import importlib
import itertools
import sys
from typing import Any

Value = dict[str, Any]


def to_sale(order: Value) -> Value:
    return {"id": order["id"], "user": order["user"], "category": order["category"].upper(), "total": order["quantity"] * order["price"]}


def enrich(order: Value, user: Value) -> Value:
    return {"id": order["id"], "price": order["price"], "name": user["name"], "tier": user["tier"]}


def main(arguments: list[str]) -> None:
    bootstrap, job, guarantee, directory, output = arguments[:5]
    marks, numbers = list(map(int, arguments[5:])), itertools.count(1)
    # The type checker's environment does not have Quix Streams.
    quix, windows = map(importlib.import_module, ("quixstreams", "quixstreams.dataframe.windows"))
    app = quix.Application(
        broker_address=bootstrap,
        consumer_group=output,
        auto_offset_reset="earliest",
        processing_guarantee="exactly-once" if guarantee == "exactly_once_v2" else "at-least-once",
        state_dir=directory,
        loglevel="WARNING",
    )

    def count(_: Value) -> None:
        if (number := next(numbers)) in marks:
            print(number, flush=True)
            if number == marks[-1]:
                app.stop()

    orders = app.dataframe(app.topic("orders"))
    if job == "join":
        users = app.dataframe(app.topic("users")).update(count)
        results = orders.update(count).join_asof(users, on_merge=enrich)
    elif job == "window":
        results = orders.update(count).tumbling_window(60_000).agg(count=windows.Count(), sum=windows.Sum("price")).final()
    elif job in ("hopping", "uncached"):
        results = orders.update(count).hopping_window(60_000, 12_000).agg(mean=windows.Mean("price")).current()
    elif job == "regroup":
        regrouped = orders.update(count).group_by("item").update(count)
        results = regrouped.tumbling_window(60_000, grace_ms=3_600_000).agg(count=windows.Count(), sum=windows.Sum("price")).final()
    else:
        results = orders.update(count).filter(lambda order: order["status"] == "paid").apply(to_sale)
    results.to_topic(app.topic(output))
    app.run()


if __name__ == "__main__":
    main(sys.argv[1:])
