"""Our command for each rpk command that we spell differently. The key ends with the first word that we do not know."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

EQUIVALENT_COMMANDS: Final[Mapping[str, str]] = {
    "topic consume": "consume TOPIC",
    "topic produce": "produce TOPIC",
    "topic add-partitions": "topic grow TOPIC TOTAL",
    "topic alter-config": "topic alter TOPIC --set NAME=VALUE",
    "topic trim-prefix": "topic truncate TOPIC --before OFFSET",
    "topic trim": "topic truncate TOPIC --before OFFSET",
    "topic describe-storage": "tier status",
    "cluster info": "cluster status",
    "cluster metadata": "cluster status",
    "cluster health": "cluster status",
    "cluster config": "config describe broker",
    "cluster quotas": "quota list",
    "cluster txn": "transaction list",
    "cluster partitions": "topic describe TOPIC",
    "group seek": "group reset-offsets GROUP",
    "group offset-delete": "group delete-offsets GROUP",
    "connect dlq": "dlq list",
    "acl user": "user list",
    "security": "acl list",
    "profile": "context list",
    "container": "up",
    "redpanda": "up",
}
