"""Leader election: the `sr` group protocol of Confluent's registry, which Karapace also implements.

Every member sends its identity, and the group leader assigns each member the identity of its registry leader. There is no leader if two
eligible members have the same URL, because requests could not be forwarded to the right one.

Our identities also name the schemas topic, so registries with different topics can share a group and get one leader per topic. Other
registries and earlier releases name no topic. While such a member is present, the whole group has one leader: that member may share a
topic with any other, and a topic must never have two leaders.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final, final

from odradek.base.json_value import JsonObject, compact_json
from odradek.registry.core.json_fields import inner, text, truth, whole
from odradek.registry.core.refusal import Refusal

PROTOCOL_TYPE: Final = "sr"
PROTOCOL: Final = "v0"
VERSION: Final = 1
DUPLICATE_URLS: Final = 1


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Identity:
    """A member's address and role. `topic` is None if the member does not name its schemas topic."""

    host: str
    port: int
    scheme: str = "http"
    is_eligible: bool = True
    is_leader: bool = False
    topic: str | None = None

    @property
    def url(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.scheme}://{host}:{self.port}"

    def json(self) -> JsonObject:
        return {
            "version": VERSION,
            "host": self.host,
            "port": self.port,
            "master_eligibility": self.is_eligible,
            "scheme": self.scheme,
            "leader": self.is_leader,
            **({} if self.topic is None else {"topic": self.topic}),
        }

    def encode(self) -> bytes:
        return compact_json(self.json())

    @classmethod
    def read(cls, data: JsonObject) -> Identity:
        """Raises Refusal if a field has another type."""
        return cls(
            host=text(data, "host") or "",
            port=whole(data, "port") or 0,
            scheme=text(data, "scheme") or "http",
            is_eligible=truth(data, "master_eligibility") is not False,
            is_leader=truth(data, "leader") or False,
            topic=text(data, "topic"),
        )


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Assignment:
    """The result of an election, as a member receives it."""

    leader_id: str | None = None
    leader: Identity | None = None
    error: int = 0

    def encode(self) -> bytes:
        data: JsonObject = {"version": VERSION, "error": self.error, "master": self.leader_id}
        return compact_json({**data, "master_identity": None if self.leader is None else self.leader.json()})


def identity_in(data: bytes) -> Identity:
    """Parse a member's identity. A member with an unreadable identity is not eligible."""
    try:
        return Identity.read(_object(data))
    except ValueError, Refusal:
        return Identity(host="", port=0, is_eligible=False)


def assignment_in(data: bytes) -> Assignment:
    """Parse an assignment. An unreadable assignment has no leader."""
    try:
        fields = _object(data)
        leader = inner(fields, "master_identity")
        return Assignment(
            leader_id=text(fields, "master"), leader=None if leader is None else Identity.read(leader), error=whole(fields, "error") or 0
        )
    except ValueError, Refusal:
        return Assignment()


def assignments(members: Mapping[str, Identity]) -> dict[str, Assignment]:
    """The assignment of each member."""
    topics = {member.topic for member in members.values()}
    if None in topics:
        return dict.fromkeys(members, elect(members))
    by_topic = {topic: elect({name: one for name, one in members.items() if one.topic == topic}) for topic in topics}
    return {name: by_topic[member.topic] for name, member in members.items()}


def elect(members: Mapping[str, Identity]) -> Assignment:
    """Elect one eligible member: the current leader, or else the one with the smallest URL.

    Members that name no topic come first. They forward writes without checking the leader's topic, while ours check it.
    """
    urls = [member.url for member in members.values() if member.is_eligible]
    if len(set(urls)) < len(urls):
        return Assignment(error=DUPLICATE_URLS)
    eligible = sorted((one.topic is not None, not one.is_leader, one.url, name) for name, one in members.items() if one.is_eligible)
    if not eligible:
        return Assignment()
    leader_id = eligible[0][-1]
    return Assignment(leader_id=leader_id, leader=replace(members[leader_id], is_leader=True))


def _object(data: bytes) -> JsonObject:
    value = json.loads(data)
    if not isinstance(value, dict):
        raise ValueError("not a JSON object")
    return value
