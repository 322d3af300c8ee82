"""A controller looks at the rights of the client behind an envelope, and at those of the node that sent it."""

from __future__ import annotations

import asyncio
import logging
from typing import cast

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.broker.access.permissions import Access
from odradek.broker.access.rules import RULES, RULES_ON_CONTROLLER, Need
from odradek.broker.handlers.by_key import handler_on
from odradek.broker.requests.context import RequestContext
from odradek.broker.requests.envelopes import opened_response, seal
from odradek.protocol import api_keys, apis
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.envelope import EnvelopeRequest, EnvelopeResponse
from odradek.wire.structure import Structure, fields_of
from tests.broker.handlers.cluster_node import CONTROLLER, ClusterNode

NODE = "User:node"


class ControllerNode(ClusterNode):
    """Decides itself."""

    @property
    def controller(self) -> ClusterNode:
        return self


def as_principal(context: RequestContext, principal: str) -> RequestContext:
    context.identity = context.identity.authenticated_as(principal)
    return context


def forwarded(sender: str, client: str) -> EnvelopeResponse:
    """What a controller whose nodes are `NODE` responds when `sender` forwards a CreateTopics of `client`."""
    node = ControllerNode()
    node.access = Access(frozenset({NODE}), False)
    node.metadata.add(node.access)
    request = CreateTopicsRequest(topics=[CreatableTopic(name="orders", num_partitions=1, replication_factor=1)])
    envelope = seal(request, as_principal(node.context(api_keys.CREATE_TOPICS, 7), client), 7)
    context = as_principal(node.context(api_keys.ENVELOPE, EnvelopeRequest.VERSION_MAX, CONTROLLER), sender)

    async def handle() -> EnvelopeResponse:
        outcome = handler_on(node, api_keys.ENVELOPE)(node, envelope, context)  # type: ignore[arg-type]
        response = outcome if isinstance(outcome, EnvelopeResponse) else await outcome
        assert isinstance(response, EnvelopeResponse)
        return response

    return asyncio.run(handle())


def test_client_behind_an_envelope_may_do_no_more_than_if_it_came_itself() -> None:
    def outcome(client: str) -> list[int]:
        response = opened_response(forwarded(NODE, client), api_keys.CREATE_TOPICS, 7)
        assert isinstance(response, CreateTopicsResponse)
        return [topic.error_code for topic in response.topics]

    assert outcome("User:mallory") == [ErrorCode.TOPIC_AUTHORIZATION_FAILED]
    assert outcome(NODE) == [ErrorCode.NONE]


def test_envelope_of_a_stranger_is_not_opened_and_the_log_says_who_it_was(caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.WARNING, "odradek.broker.handlers.guard"):
        responses = [forwarded("User:mallory", NODE) for _ in range(2)]

    assert [it.error_code for it in responses] == [ErrorCode.CLUSTER_AUTHORIZATION_FAILED] * 2
    assert [record.__dict__["principal"] for record in caplog.records] == ["User:mallory"]


def test_every_api_has_a_rule_that_names_fields_of_its_request() -> None:
    assert set(RULES) == set(apis.API_BY_KEY)
    for key, rule in (*RULES.items(), *RULES_ON_CONTROLLER.items()):
        needs: list[Need] = [*rule.whole, *([rule.each] if rule.each else [])]
        missing = [need for need in needs if need.path and need.path[0] not in fields_of(cast(Structure, apis.request_type(key)()))]
        assert missing == [], apis.API_BY_KEY[key].name
