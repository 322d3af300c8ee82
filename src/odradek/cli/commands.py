"""The top-level commands, in the order of `odradek --help`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.cli import (
    acl,
    bench,
    broker,
    certificate,
    cluster,
    completion,
    config,
    connect,
    context,
    doctor,
    feature,
    group,
    kafka_scripts,
    log,
    mirror,
    node,
    quorum,
    quota,
    records,
    registry,
    schema,
    storage,
    tier,
    topic,
    transaction,
    user,
)
from odradek.cli.entry import Entry

COMMANDS: Final[Mapping[str, Entry]] = {
    "up": node.UP,
    "start": node.START,
    "registry": registry.COMMAND,
    "connect": connect.COMMAND,
    "mirror": mirror.COMMAND,
    "schema": schema.COMMAND,
    "produce": records.PRODUCE,
    "consume": records.CONSUME,
    "context": context.COMMAND,
    "generate": records.GENERATE,
    "bench": bench.COMMAND,
    "doctor": doctor.COMMAND,
    "kafka-scripts": kafka_scripts.COMMAND,
    "cluster": cluster.COMMAND,
    "broker": broker.COMMAND,
    "storage": storage.COMMAND,
    "log": log.COMMAND,
    "tier": tier.COMMAND,
    "quorum": quorum.COMMAND,
    "feature": feature.COMMAND,
    "topic": topic.COMMAND,
    "config": config.COMMAND,
    "acl": acl.COMMAND,
    "user": user.COMMAND,
    "quota": quota.COMMAND,
    "certificate": certificate.COMMAND,
    "group": group.COMMAND,
    "transaction": transaction.COMMAND,
    "completion": completion.COMMAND,
    "version": Entry(
        "print the version, with -v also which modules run compiled",
        "odradek.cli.version",
        examples=("odradek version", "odradek version -o json"),
    ),
}
