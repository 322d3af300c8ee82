"""The exactly-once application: it writes an account's number of payments and their sum after each payment."""

import sys
from pathlib import Path

from odradek.config.properties import parse_properties
from odradek.streams import Streams


def add(payment, balance):
    return {"payments": balance["payments"] + 1, "cents": balance["cents"] + payment["cents"]}


# The first week runs on the last release, where this is not the default.
app = Streams.exactly_once("balances", settings=parse_properties(Path(sys.argv[1]).read_text()))
payments = app.stream("payments", value=dict).group_by_key()
payments.aggregate(lambda: {"payments": 0, "cents": 0}, add, "totals", emit="each").to_stream().to("balances")
app.run()
