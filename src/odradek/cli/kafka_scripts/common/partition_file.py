"""Reads the JSON partition files of Kafka's scripts: `{"partitions": [{"topic": "orders", "partition": 0, ...}]}`."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

from odradek.base.identifiers import TopicPartition
from odradek.base.utf8 import NotUtf8, read_utf8
from odradek.cli.kafka_scripts.common.script_options import OptionMistake

_VERSION: Final = 1
_FILE_BYTES_MAX: Final = 256 << 20


def json_in(name: str) -> object:
    """Parse a JSON file. Raises OptionMistake if it is unreadable or invalid."""
    try:
        path = Path(name)
        if path.stat().st_size > _FILE_BYTES_MAX:
            raise OptionMistake(f"{name} is larger than {_FILE_BYTES_MAX} bytes")
        return json.loads(read_utf8(path))
    except OSError as error:
        raise OptionMistake(f"Unable to read file {name}", error.strerror) from error
    except NotUtf8 as error:
        raise OptionMistake(f"Unable to read file {name}", str(error)) from error
    except ValueError as error:
        raise OptionMistake("The input string is not a valid JSON", str(error)) from error


def partitions_in(name: str, *, field: str | None = None, what: str) -> dict[TopicPartition, int]:
    """Return the partitions, each mapped to its number in `field` (0 if `field` is None). `what` is Kafka's name for the file in errors.

    Raises:
        OptionMistake: the file is unreadable or malformed.
    """
    data = json_in(name)
    if not isinstance(data, dict) or not isinstance(data.get("partitions"), list):
        raise OptionMistake("Missing partitions field")
    if data.get("version", _VERSION) != _VERSION:
        raise OptionMistake(f"Not supported version field value {data['version']}")
    found: dict[TopicPartition, int] = {}
    twice: list[str] = []
    for entry in data["partitions"]:
        try:
            partition = TopicPartition(str(entry["topic"]), int(entry["partition"]))
            number = 0 if field is None else int(entry[field])
        except (KeyError, TypeError, ValueError) as error:
            raise OptionMistake(f"{json.dumps(entry)} is not a valid partition", f"it lacks {error}") from error
        if partition in found:
            twice.append(f"{partition.topic}-{partition.partition}")
        found[partition] = number
    if twice:
        raise OptionMistake(f"{what} contains duplicate topic partitions: {','.join(dict.fromkeys(twice))}")
    return found
