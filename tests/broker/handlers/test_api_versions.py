"""ApiVersions: what each kind of listener announces, and to whom."""

from __future__ import annotations

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.broker.handlers import api_versions
from odradek.protocol.internal_records.metadata import FeatureLevelRecord
from odradek.protocol.message import encode_message
from odradek.protocol.messages.api_versions import ApiVersionsRequest
from tests.broker.handlers.cluster_node import ClusterNode


def test_broker_listener_announces_the_apis_of_brokers_with_produce_from_zero() -> None:
    """KAFKA-18659: librdkafka takes a Produce that does not begin at 0 for a broker without compression."""
    versions = {entry.api_key: (entry.min_version, entry.max_version) for entry in api_versions.announced_versions(for_controller=False)}

    assert versions[0] == (0, 13)
    assert versions[18] == (0, 5)
    assert {52, 71, 72} & versions.keys() == set()


def test_controller_listener_announces_the_apis_of_controllers() -> None:
    keys = {entry.api_key for entry in api_versions.announced_versions(for_controller=True)}

    assert {1, 18, 52, 55, 62, 63} <= keys
    assert 0 not in keys


def test_every_version_of_api_versions_has_the_features() -> None:
    node = ClusterNode()
    node.replay(FeatureLevelRecord(name="metadata.version", feature_level=30), FeatureLevelRecord(name="group.version", feature_level=1))

    for version in range(6):
        request = ApiVersionsRequest(client_software_name="kcat", client_software_version="1.7.1")
        response = api_versions.handle(node.as_node, request, node.context(18, version))
        encode_message(response, version)
        assert response.error_code == ErrorCode.NONE
        assert {(f.name, f.max_version_level) for f in response.finalized_features} == {("metadata.version", 30), ("group.version", 1)}
        # Clients before version 4 do not know levels that begin at 0.
        assert (len(response.supported_features) > 1) == (version >= 4)


@pytest.mark.parametrize(("name", "version"), [("", "1"), ("a b", "1"), ("-a", "1"), ("a", ""), ("a", "1."), ("ä", "1")])
def test_client_that_names_itself_wrongly_is_refused(name: str, version: str) -> None:
    node = ClusterNode()
    request = ApiVersionsRequest(client_software_name=name, client_software_version=version)

    assert api_versions.handle(node.as_node, request, node.context(18, 3)).error_code == ErrorCode.INVALID_REQUEST
    assert api_versions.handle(node.as_node, request, node.context(18, 2)).error_code == ErrorCode.NONE


def test_client_that_expects_another_cluster_or_broker_must_bootstrap_again() -> None:
    """KIP-1242."""
    node = ClusterNode()

    def code_for(cluster_id, node_id):
        request = ApiVersionsRequest("kcat", "1", cluster_id, node_id)
        return api_versions.handle(node.as_node, request, node.context(18, 5)).error_code

    assert code_for(node.cluster_id, node.node_id) == ErrorCode.NONE
    assert code_for("other", node.node_id) == code_for(node.cluster_id, node.node_id + 1) == ErrorCode.REBOOTSTRAP_REQUIRED
    assert code_for(None, node.node_id) == code_for(node.cluster_id, -1) == ErrorCode.INVALID_REQUEST


def test_unknown_version_gets_the_versions_there_are() -> None:
    """KIP-511."""
    response = api_versions.unsupported_version_response()

    assert response.error_code == ErrorCode.UNSUPPORTED_VERSION
    assert [(entry.api_key, entry.min_version, entry.max_version) for entry in response.api_keys] == [(18, 0, 5)]
