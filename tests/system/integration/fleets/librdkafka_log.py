"""Finds the share consumers that will never finish closing, in the `cgrp` debug log of `librdkafka_host`.

librdkafka requests metadata for the topic ids of a new assignment. If the application closes the consumer before the response arrives,
librdkafka gives up its partitions, then applies that assignment, and waits forever for the new partitions to go. Its log then reads:

    Terminating group "fleet-11" in state up with 0 partition(s)
    Reconciliation starts with new target assignment "fleet-11(Lt87h9ziSseYYqN/3dY6qQ)[3]". Next assignment cleared
    Group "fleet-11": waiting for 1 toppar(s), 0 commit(s), 0 share session leave(s) remaining (state up, join-state steady) before ...

Only this order matches, and only once the client waits for no response. Any other hang therefore still fails its seed.
"""

from __future__ import annotations

import re
from collections import deque
from dataclasses import dataclass, field
from typing import Final

ASSIGNED_WHILE_CLOSING: Final = "librdkafka applied an assignment while closing"
# The host prints this line before it creates a member's client, whose first line then has the client's name.
CREATION: Final = re.compile(r"creating the client of (?P<member>\S+)")
DEBUG_LINE: Final = re.compile(r"%\d\|[\d.]+\|(?P<facility>\w+)\|(?P<client>[^|]+)\| \[thrd:.*?\]: (?P<text>.*)")
HANG_STEPS: Final = (
    re.compile(r"Terminating group "),
    re.compile(r"Reconciliation starts with new target assignment "),
    re.compile(r".*: waiting for [1-9]\d* toppar\(s\), 0 commit\(s\), 0 share session leave\(s\) remaining \(state \S+, join-state steady"),
)
SHOWN_LINES_MAX: Final = 4


@dataclass(slots=True)
class _Client:
    name: str
    matched_steps_count: int = 0
    last_lines: deque[str] = field(default_factory=lambda: deque(maxlen=SHOWN_LINES_MAX))


class LibrdkafkaLog:
    def __init__(self) -> None:
        self._creating = ""
        self._by_name: dict[str, _Client] = {}
        # A member that was restarted has only its latest client here.
        self._by_member: dict[str, _Client] = {}

    def add(self, line: str) -> None:
        if creation := CREATION.search(line):
            self._creating = creation["member"]
        elif debug := DEBUG_LINE.search(line):
            name = debug["client"]
            if debug["facility"] == "INIT":
                self._by_name[name] = self._by_member[self._creating] = _Client(name)
            if (client := self._by_name.get(name)) is None:
                return
            client.last_lines.append(debug["text"])
            if client.matched_steps_count < len(HANG_STEPS) and HANG_STEPS[client.matched_steps_count].match(debug["text"]):
                client.matched_steps_count += 1

    def was_assigned_while_closing(self, member: str) -> bool:
        return member in self._by_member and self._by_member[member].matched_steps_count == len(HANG_STEPS)

    def describe(self, member: str) -> str:
        client = self._by_member.get(member)
        if client is None:
            return "it has not created its client"
        phase = "is closing" if client.matched_steps_count else "has not started to close"
        return f"{client.name} {phase}, and its last log lines are {list(client.last_lines)}"
