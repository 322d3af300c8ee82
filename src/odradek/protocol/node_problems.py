"""The problems that a broker reports about itself, for `odradek cluster status` and `odradek doctor`.

They are the value of a broker config, which DescribeConfigs returns only if it is requested alone. Apache Kafka omits the unknown key.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from itertools import islice
from typing import Final

from odradek.base.quick_dataclass import dataclass

PROBLEMS_KEY: Final = "odradek.node.problems"
# DescribeConfigs with only such keys makes the broker probe those voters. A value has the address and the error, or is empty.
CONTROLLER_PROBE_PREFIX: Final = "odradek.node.controller.error."
# The value has to fit in a protocol string of 32 KiB.
PROBLEMS_MAX: Final = 12
TEXT_CHARACTERS_MAX: Final = 400


@dataclass(frozen=True, slots=True)
class Problem:
    """`what` names the broker. An early warning describes a risk while the broker still does all its work."""

    what: str
    remedy: str
    is_early_warning: bool = False


# No node can report this one, so the commands infer it.
SILENT_QUORUM: Final = Problem(
    "the controller quorum does not respond, so leaders and metadata cannot change",
    "start a majority of the controllers, or check their logs; if their disks are lost, see `odradek cluster rebuild`",
)


def controller_probe_key(voter_id: int) -> str:
    return f"{CONTROLLER_PROBE_PREFIX}{voter_id}"


def encode_problems(problems: Iterable[Problem]) -> str:
    entries = [
        {"what": problem.what[:TEXT_CHARACTERS_MAX], "remedy": problem.remedy, "is_early_warning": problem.is_early_warning}
        for problem in islice(problems, PROBLEMS_MAX)
    ]
    return json.dumps(entries, ensure_ascii=False)


def decode_problems(value: str) -> list[Problem]:
    return [Problem(entry["what"], entry["remedy"], entry["is_early_warning"]) for entry in json.loads(value)]
