"""Keep what a release leaves on disk, for `test_releases.py`: its node runs through the rich scenario and is killed.

    git worktree add --detach /tmp/release COMMIT
    python -m tests.system.interop.keep_release /tmp/release COMMIT

The archive has the directory as it was then, what the node showed of it a moment before, and what programs may rely on.
"""

from __future__ import annotations

import json
import sys
import tarfile
import tempfile
from dataclasses import asdict
from pathlib import Path
from typing import Any, Final

from confluent_kafka import ConsumerGroupTopicPartitions
from confluent_kafka.admin import AdminClient

from tests.support.odradek_node import OdradekNode, free_port
from tests.system.interop import rich_scenario
from tests.system.interop.offered import all_commands, member, offered_by
from tests.system.interop.picture import picture_of

RELEASES: Final = Path(__file__).parent / "releases"
# The releases in the order of their data formats, from format 1. An archive has the name of its release's commit.
COMMITS: Final = ("da3825c", "4249aab", "862d266", "50a7646", "0b64167", "de978e4", "66cf36c", "d3b563c", "06beed3", "42a573f")
SHOWN: Final = "shown.json"
OFFERED: Final = "offered.json"
METRICS_SETTING: Final = "odradek.metrics.listener"
SECONDS_MAX: Final = 30
GROUP_BY_PROTOCOL: Final = {"classic": "readers-classic", "consumer": "readers-consumer"}


def commits_since(data_format: int) -> tuple[str, ...]:
    return COMMITS[data_format - 1 :]


def shown_by(bootstrap: str, *, node_id: int = 1) -> dict[str, Any]:
    """Topics, settings, records, producers, and what groups have committed, as JSON has it."""
    picture = picture_of(bootstrap, timestamps=rich_scenario.TIMESTAMPS, node_id=node_id)
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
    committed = {
        group: admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result(SECONDS_MAX).topic_partitions
        for group in GROUP_BY_PROTOCOL.values()
    }
    shown = {
        "topic_ids": picture.topic_ids,
        "settings_by_topic": picture.settings_by_topic,
        "broker_settings": picture.broker_settings,
        "partitions": {
            str(partition): asdict(one) | {"producers": sorted(one.producers)} for partition, one in sorted(picture.partitions.items())
        },
        "committed": {group: sorted((one.topic, one.partition, one.offset) for one in found) for group, found in committed.items()},
    }
    as_json: dict[str, Any] = json.loads(json.dumps(shown))
    return as_json


def main(checkout: Path, name: str) -> None:
    source = checkout / "src"
    with tempfile.TemporaryDirectory() as folder:
        metrics_port = free_port()
        node = OdradekNode(Path(folder), rich_scenario.NODE_SETTINGS | {METRICS_SETTING: str(metrics_port)}, source=source)
        node.start()
        rich_scenario.run(node.bootstrap)
        rich_scenario.run_transactions(node.bootstrap)
        for protocol, count in (("classic", 20), ("consumer", 30)):
            with member(node.bootstrap, GROUP_BY_PROTOCOL[protocol], count, protocol):
                pass
        offered = offered_by(source, node.bootstrap, metrics_port, node.data_directory, all_commands())
        shown = shown_by(node.bootstrap)
        node.kill()
        for file, what in ((SHOWN, shown), (OFFERED, offered)):
            (Path(folder) / file).write_text(json.dumps(what))
        RELEASES.mkdir(exist_ok=True)
        with tarfile.open(RELEASES / f"{name}.tar.xz", "w:xz") as archive:
            for file in (SHOWN, OFFERED, "data"):
                archive.add(Path(folder) / file, file)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
