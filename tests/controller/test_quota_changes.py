"""AlterClientQuotas, with the expectations of `ClientQuotaControlManagerTest`."""

from __future__ import annotations

import math
from collections.abc import Mapping

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.protocol.messages.alter_client_quotas import (
    AlterClientQuotasRequest,
    AlterClientQuotasRequestEntityData,
    AlterClientQuotasRequestEntryData,
    AlterClientQuotasResponse,
    OpData,
)
from tests.controller.a_cluster import Cluster


def entry(entity: Mapping[str, str | None], **values: float | None) -> AlterClientQuotasRequestEntryData:
    """None takes a limit away."""
    return AlterClientQuotasRequestEntryData(
        entity=[AlterClientQuotasRequestEntityData(kind, name) for kind, name in entity.items()],
        ops=[OpData(key, 0.0 if value is None else value, value is None) for key, value in values.items()],
    )


def alter(
    cluster: Cluster, *entries: AlterClientQuotasRequestEntryData, is_trial: bool = False
) -> tuple[list[tuple[int, str | None]], int]:
    """The outcomes, and how many records it took."""
    response, records = cluster.decide(AlterClientQuotasRequest(entries=list(entries), validate_only=is_trial))
    assert isinstance(response, AlterClientQuotasResponse)
    return [(it.error_code, it.error_message) for it in response.entries], len(records)


def quotas(cluster: Cluster) -> dict[tuple[str, ...], dict[str, float]]:
    return {
        tuple(sorted(f"{kind}={name}" for kind, name in entity)): dict(values)
        for entity, values in cluster.image.client_quotas.quotas.items()
    }


def test_only_what_changes_is_written() -> None:
    cluster = Cluster()
    anna = {"user": "anna"}

    assert alter(cluster, entry(anna, producer_byte_rate=1000.0, request_percentage=12.5)) == ([(0, None)], 2)
    assert alter(cluster, entry(anna, producer_byte_rate=1000.0, consumer_byte_rate=None)) == ([(0, None)], 0)
    assert alter(cluster, entry(anna, producer_byte_rate=None), entry({"user": None}, consumer_byte_rate=7.0)) == ([(0, None)] * 2, 2)

    assert quotas(cluster) == {("user=anna",): {"request_percentage": 12.5}, ("user=None",): {"consumer_byte_rate": 7.0}}


def test_trial_changes_nothing() -> None:
    cluster = Cluster()

    assert alter(cluster, entry({"ip": "10.0.0.1"}, connection_creation_rate=5.0), is_trial=True) == ([(0, None)], 0)
    assert quotas(cluster) == {}


@pytest.mark.parametrize(
    ("asked", "message"),
    [
        (entry({}, producer_byte_rate=1.0), "Invalid empty client quota entity"),
        (entry({"user": ""}, producer_byte_rate=1.0), "Empty user not supported"),
        (entry({"group": "g"}, producer_byte_rate=1.0), "Unhandled client quota entity type: group"),
        (
            entry({"ip": "10.0.0.1", "user": "anna"}, connection_creation_rate=1.0),
            "Invalid quota entity combination, IP entity should not be combined with User or ClientId",
        ),
        (entry({"ip": "nobody.invalid"}, connection_creation_rate=1.0), "nobody.invalid is not a valid IP or resolvable host."),
        (entry({"ip": "10.0.0.1"}, producer_byte_rate=1.0), "Invalid configuration key producer_byte_rate"),
        (entry({"user": "anna"}, consumer_byte_rate=5.0, producer_byte_rate=0.0), "Quota producer_byte_rate must be greater than 0"),
        (entry({"user": "anna"}, producer_byte_rate=math.nan), "Quota producer_byte_rate must be a finite number"),
        (entry({"user": "anna"}, request_percentage=math.inf), "Quota request_percentage must be a finite number"),
        (entry({"user": "anna"}, producer_byte_rate=1.5), "producer_byte_rate cannot be a fractional value."),
        (entry({"ip": None}, connection_creation_rate=2.0**31), "Proposed value for connection_creation_rate is too large for an INT."),
    ],
)
def test_entity_whose_limits_cannot_be_gets_none_of_them(asked: AlterClientQuotasRequestEntryData, message: str) -> None:
    cluster = Cluster()

    outcomes, records_count = alter(cluster, asked, entry({"client-id": "etl"}, consumer_byte_rate=9.0))

    assert outcomes == [(ErrorCode.INVALID_REQUEST, message), (ErrorCode.NONE, None)]
    assert (records_count, quotas(cluster)) == (1, {("client-id=etl",): {"consumer_byte_rate": 9.0}})
