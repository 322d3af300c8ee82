"""Which controller registrations block a feature upgrade, and how they are removed."""

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.controller.controller import Situation
from odradek.controller.controller_registrations import QuorumPresence
from odradek.protocol.messages.controller_registration import ControllerRegistrationRequest, Feature
from odradek.protocol.messages.unregister_controller import UnregisterControllerRequest
from odradek.protocol.messages.update_features import FeatureUpdateKey, UpdateFeaturesRequest
from tests.controller.a_cluster import CONTROLLER_ID, Cluster

OLD = 7


def cluster_with_old_controller(metadata_version=30):
    cluster = Cluster(1, metadata_version=metadata_version)
    cluster.decide(ControllerRegistrationRequest(controller_id=OLD, features=[Feature("metadata.version", 7, 30)]))
    return cluster


def upgrade(cluster, level, *, voters=(), silent=()):
    """Return the error message, or None."""
    presence = QuorumPresence({CONTROLLER_ID, *voters}, set(silent))
    situation = Situation(now_ms=cluster.now_ms, next_offset=cluster.next_offset, kraft_version=1, api_version=2, presence=presence)
    decision = cluster.controller.decide(UpdateFeaturesRequest(0, [FeatureUpdateKey("metadata.version", level)]), situation)
    cluster.write(decision.records)
    return decision.response.error_message


def test_old_voter_blocks_an_upgrade_even_while_it_is_down():
    assert upgrade(cluster_with_old_controller(), 33, voters=[OLD], silent=[OLD]).endswith("Controller 7 only supports versions 7-30")


def test_old_observer_blocks_an_upgrade_while_it_runs():
    assert "Controller 7 only supports versions 7-30. Upgrade it, or stop it" in upgrade(cluster_with_old_controller(), 33)


def test_voter_without_a_registration_blocks_an_upgrade():
    assert "controller 8 has not registered" in upgrade(Cluster(1, metadata_version=30), 33, voters=[8])


def test_departed_controller_is_ignored_and_is_unregistered_once_the_level_allows_it():
    cluster = cluster_with_old_controller()

    assert upgrade(cluster, 32, silent=[OLD]) is None
    assert list(cluster.image.cluster.controllers) == [OLD]
    assert upgrade(cluster, 33, silent=[OLD]) is None
    assert (cluster.image.features.metadata_version, cluster.image.cluster.controllers) == (33, {})


def test_controller_is_unregistered():
    cluster = cluster_with_old_controller(33)

    cluster.decide(UnregisterControllerRequest(OLD))

    assert cluster.image.cluster.controllers == {}


@pytest.mark.parametrize(
    ("level", "controller_id", "code"),
    [
        (32, OLD, ErrorCode.UNSUPPORTED_VERSION),
        (33, 8, ErrorCode.CONTROLLER_ID_NOT_REGISTERED),
        (33, CONTROLLER_ID, ErrorCode.INVALID_REQUEST),
    ],
)
def test_unregistration_is_rejected(level, controller_id, code):
    with pytest.raises(RequestRefused) as refused:
        cluster_with_old_controller(level).decide(UnregisterControllerRequest(controller_id))

    assert refused.value.code is code
