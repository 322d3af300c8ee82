"""Finds the differences between two normalized responses, and matches them with the listed ones."""

import re
import tomllib
from itertools import zip_longest
from typing import NamedTuple

from tests.system.generated_requests.messages import Text, key_of
from tools.generate_compatibility import DIFFERENCES

LISTED = tomllib.loads(DIFFERENCES.read_text())["difference"]
ABSENT = "absent"


class Difference(NamedTuple):
    api: str
    path: str
    kafka: object
    odradek: object
    situations: tuple = ()

    def __str__(self):
        return f"{self.api} {self.path}: {_text(self.kafka)} | {_text(self.odradek)} [{', '.join(self.situations)}]"

    @property
    def cause(self):
        """What the report groups by."""
        values = f": {self.kafka} | {self.odradek}" if self.path.endswith("error_code") else ""
        return f"{self.api} {self.path}{values}"

    @property
    def listing(self):
        text = str(self)
        return next((entry for entry in LISTED if any(re.match(pattern, text) for pattern in entry["patterns"])), None)


def _text(value):
    return "text" if isinstance(value, Text) else str(value)


def compare(kafka, odradek, path=""):
    """Yield (path, Kafka's value, Odradek's value). A different error code stands for the whole struct that contains it."""
    if kafka == odradek:
        return
    if isinstance(kafka, dict) and isinstance(odradek, dict):
        names = ["error_code"] if kafka.get("error_code") != odradek.get("error_code") else kafka | odradek
        if len(names) > 1 and kafka.get("error_code"):
            path += f"({kafka['error_code']})"
        for name in names:
            yield from compare(kafka.get(name), odradek.get(name), f"{path}.{name}".lstrip("."))
    elif isinstance(kafka, list) and isinstance(odradek, list) and isinstance((kafka or odradek)[0], dict):
        for theirs, ours in _pairs(kafka, odradek):
            name = f"[{(ours if theirs is ABSENT else theirs)['name']}]" if path.endswith(".configs") else ""
            yield from compare(theirs, ours, path + name)
    else:
        yield path, kafka, odradek


def _pairs(kafka, odradek):
    if len(kafka) == len(odradek):
        return zip(kafka, odradek, strict=True)
    by_key = {}
    for side, elements in enumerate((kafka, odradek)):
        for element in elements:
            by_key.setdefault(key_of(element), ([], []))[side].append(element)
    return [pair for both in by_key.values() for pair in zip_longest(*both, fillvalue=ABSENT)]
