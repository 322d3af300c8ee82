"""A peer whose messages lack a key of release 0.7.0 is rejected with advice, and the standby resumes after its upgrade."""

import asyncio
from types import SimpleNamespace

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.handlers import standby as handler
from odradek.cli.cluster.secret.standbys import other_clusters
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.errors import BrokerError
from odradek.controller.standby_commands import StandbyCommands
from odradek.metadata.image import MetadataImage
from odradek.protocol import standby
from tests.broker.standby.pair import Pair, promote, values_in, write

ADVICE = "runs a release of Odradek before 0.7.0. Upgrade it"


def omit(patch, operation, *, from_query=None, from_response=None):
    answer = handler._answer

    async def outdated_answer(node, query, context):
        if query["op"] != operation:
            return await answer(node, query, context)
        query.pop(from_query, None)
        response = await answer(node, query, context)
        response.pop(from_response, None)
        return response

    patch.setattr(handler, "_answer", outdated_answer)


@pytest.mark.parametrize(
    ("operation", "omitted", "peer"),
    [
        (standby.SNAPSHOT, {"from_query": "since"}, "The standby's controller"),
        (standby.SNAPSHOT, {"from_response": "id"}, "one of its brokers"),
        (standby.RELEASE, {"from_response": "quorum"}, "the primary failed: Broker"),
        (standby.PROGRESS, {"from_response": "lease_id"}, "of this cluster"),
    ],
)
def test_status_names_an_outdated_peer_until_it_is_upgraded(monkeypatch, operation, omitted, peer):
    pair = Pair(sizes=(2, 1))

    async def scenario():
        await pair.start(orders=NewTopic(2))
        with monkeypatch.context() as patch:
            omit(patch, operation, **omitted)
            status = await pair.west.until("report the peer", lambda status: ADVICE in status.problem)
            assert peer in status.problem
            await write(pair.east, "order")
        await pair.west.catch_up()
        await pair.west.until("clear the problem", lambda status: not status.problem)
        assert await values_in(pair.west) == ["order"]

    pair.run(scenario)


def test_rejoin_rejects_an_outdated_primary_or_controller(monkeypatch):
    pair = Pair(has_dedicated_controllers=True)

    async def scenario():
        await pair.start()
        await promote(pair.west)
        with monkeypatch.context() as patch:
            omit(patch, standby.FORK, from_response="has_taken_over")
            with pytest.raises(RequestRefused, match=f"one of its brokers {ADVICE}"):
                await pair.east.follow(pair.west)
        with monkeypatch.context() as patch:
            patch.setattr(StandbyCommands, "_follow", lambda _, command: command["administrators"])
            with pytest.raises(RequestRefused, match=f"The active controller {ADVICE}"):
                await pair.east.follow(pair.west)

    pair.run(scenario)


@pytest.mark.parametrize("operation", [standby.ATTACH, standby.RENEW])
def test_outdated_standby_gets_no_lease(operation):
    commands = StandbyCommands(image=MetadataImage(), cluster_id="east", now_ms=0)

    with pytest.raises(RequestRefused, match=ADVICE):
        commands.decide({"op": operation, "cluster_id": "west", "primary_id": "east", "lease": "1", "ends": {}})


def test_secret_rotation_rejects_brokers_that_cannot_report_their_standbys():
    async def ask(*_):
        return SimpleNamespace(done={}, refused={1: BrokerError(ErrorCode.INVALID_CONFIG)})

    admin = SimpleNamespace(requester=SimpleNamespace(ask=ask))

    with pytest.raises(BrokerError, match=ADVICE):
        asyncio.run(other_clusters(admin, [1], []))
