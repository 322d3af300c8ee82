"""The changes that another user makes with the command line."""

from collections.abc import Callable
from typing import NamedTuple

from tests.console.sequences.servers import CREATE_TOTAL


class Change(NamedTuple):
    """`fact` is the one that it changes. It is possible if `is_possible` accepts that fact's value, or None for a missing one."""

    area: str
    fact: tuple
    is_possible: Callable
    make: Callable


def exists(value):
    return value is not None


def is_missing(value):
    return value is None


def other_than(wanted):
    return lambda value: value not in (None, wanted)


def command(*words):
    return lambda resources: resources.run(*words)


CHANGES = {
    "produce": Change("topics", ("records", "$t1"), exists, lambda resources: resources.produce("$t1", "light red")),
    "truncate": Change("topics", ("records", "$t1"), bool, command("topic", "truncate", "$t1", "--yes")),
    "delete topic": Change("topics", ("partitions", "$t1"), exists, command("topic", "delete", "$t1", "--yes")),
    "create topic": Change("topics", ("partitions", "$t1"), is_missing, command("topic", "create", "$t1")),
    "create another topic": Change("topics", ("partitions", "$t3"), is_missing, command("topic", "create", "$t3")),
    "alter retention": Change(
        "topics",
        ("setting", "$t1", "retention.ms"),
        other_than("259200000"),
        command("topic", "alter", "$t1", "--set", "retention.ms=3d", "--yes"),
    ),
    "commit": Change(
        "groups",
        ("offset", "$group"),
        lambda offset: offset != 3,
        command("group", "reset-offsets", "$group", "--topic", "$numbers", "--to-offset", "3", "--yes"),
    ),
    "delete group": Change("groups", ("offset", "$group"), exists, command("group", "delete", "$group", "--yes")),
    "pause": Change("connectors", ("is paused", "$out"), other_than(True), command("connect", "pause", "$out")),
    "resume": Change("connectors", ("is paused", "$out"), other_than(False), command("connect", "resume", "$out")),
    "edit connector": Change(
        "connectors",
        ("retry timeout", "$out"),
        is_missing,
        lambda resources: resources.configure_connector({"errors.retry.timeout": "5000"}),
    ),
    "delete connector": Change("connectors", ("file", "$out"), exists, command("connect", "delete", "$out", "--yes")),
    "register": Change(
        "schemas", ("fields", "$subject"), lambda fields: fields in (None, ("a",)), lambda resources: resources.register("z")
    ),
    "set level": Change(
        "schemas", ("level", "$subject"), other_than("FORWARD"), command("schema", "compatibility", "$subject", "--level", "FORWARD")
    ),
    "create view": Change("views", ("view", "$low"), is_missing, command("sql", "-e", "CREATE VIEW $low AS SELECT n FROM $numbers;")),
    "drop views": Change("views", ("view", "$total"), exists, command("sql", "-e", "DROP MATERIALIZED VIEW $total CASCADE;")),
    "create total": Change("views", ("view", "$total"), is_missing, command("sql", "-e", CREATE_TOTAL)),
}
