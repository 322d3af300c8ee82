"""`odradek produce`, `consume` and `generate`: write and read records."""

from typing import Final

from odradek.cli.entry import Entry

PRODUCE: Final = Entry(
    "write records to a topic, from standard input or files",
    "odradek.cli.records.produce",
    examples=("odradek produce orders < orders.ndjson", "odradek produce orders customers.csv --key-from id --infer-types"),
)

CONSUME: Final = Entry(
    "print the records of a topic",
    "odradek.cli.records.consume",
    examples=("odradek consume orders --from '2 hours ago' -e", "odradek consume orders --where 'value.amount > 100' -o json"),
)

GENERATE: Final = Entry(
    "generate sample data: people, orders, clicks, sensors",
    "odradek.cli.records.generate",
    examples=("odradek generate orders --seed 7 > orders.ndjson", "odradek generate clicks --to clicks --rate 50 -n 100 --skew 1"),
)

# The binary formats of `odradek.values.primitives`, which parsing the arguments must not import.
BINARY_PRIMITIVES = ("short", "int", "long", "float", "double", "boolean")
