"""ControllerRegistration and UnregisterController (KIP-919, KIP-1312), and which registered controllers have left the cluster.

A controller has no session, so its registration outlives it. UnregisterController needs metadata.version 4.4-IV2, and the registration of
an older controller would block the upgrade to that level. Feature updates therefore ignore departed controllers.
"""

from __future__ import annotations

from collections.abc import Set
from typing import TYPE_CHECKING

from odradek.base.decision import Decision
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.quick_dataclass import dataclass
from odradek.metadata.feature_levels import CONTROLLER_REGISTRATION_SINCE, CONTROLLER_UNREGISTRATION_SINCE
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.protocol.internal_records.metadata import (
    ControllerEndpoint,
    ControllerFeature,
    RegisterControllerRecord,
    UnregisterControllerRecord,
)
from odradek.protocol.messages.controller_registration import ControllerRegistrationRequest, ControllerRegistrationResponse

if TYPE_CHECKING:
    from odradek.protocol.messages.unregister_controller import UnregisterControllerRequest, UnregisterControllerResponse


@dataclass(frozen=True, slots=True)
class QuorumPresence:
    """The quorum's voters, and the registered controllers from which the leader has received nothing for a broker session timeout."""

    voter_ids: Set[int] = frozenset()
    silent_ids: Set[int] = frozenset()

    def has_departed(self, controller_id: int) -> bool:
        """A voter that is down is expected back. An observer that returns stops if it does not support the cluster's levels."""
        return controller_id in self.silent_ids and controller_id not in self.voter_ids


def decide_register_controller(
    image: MetadataImage, request: ControllerRegistrationRequest
) -> Decision[MetadataRecord, ControllerRegistrationResponse]:
    """Register a controller, so that clients can discover it (KIP-919).

    Raises:
        RequestRefused: the cluster's metadata.version does not support controller registration.
    """
    if image.features.metadata_version_or_minimum < CONTROLLER_REGISTRATION_SINCE:
        raise RequestRefused(ErrorCode.UNSUPPORTED_VERSION, "The current MetadataVersion is too old to support controller registrations.")
    record = RegisterControllerRecord(
        controller_id=request.controller_id,
        incarnation_id=request.incarnation_id,
        end_points=[
            ControllerEndpoint(name=end.name, host=end.host, port=end.port, security_protocol=end.security_protocol)
            for end in request.listeners
        ],
        features=[
            ControllerFeature(
                name=feature.name,
                min_supported_version=feature.min_supported_version,
                max_supported_version=feature.max_supported_version,
            )
            for feature in request.features
        ],
    )
    return Decision(records=[record], response=ControllerRegistrationResponse())


def decide_unregister_controller(
    image: MetadataImage, request: UnregisterControllerRequest, *, active_id: int
) -> Decision[MetadataRecord, UnregisterControllerResponse]:
    """Remove a controller's registration. A running controller registers again.

    Raises:
        RequestRefused: it is the active controller, the metadata.version is too old, or the controller is not registered.
    """
    # Only an operator sends this request, so a node does not load its module at startup.
    from odradek.protocol.messages.unregister_controller import UnregisterControllerResponse

    controller_id = request.controller_id
    if controller_id == active_id:
        raise RequestRefused(ErrorCode.INVALID_REQUEST, "Controller cannot unregister itself while it is active.")
    if image.features.metadata_version_or_minimum < CONTROLLER_UNREGISTRATION_SINCE:
        raise RequestRefused(ErrorCode.UNSUPPORTED_VERSION, "The current MetadataVersion is too old to support controller unregistration.")
    if controller_id not in image.cluster.controllers:
        raise RequestRefused(ErrorCode.CONTROLLER_ID_NOT_REGISTERED, f"Controller ID {controller_id} is not currently registered.")
    return Decision(records=[UnregisterControllerRecord(controller_id=controller_id)], response=UnregisterControllerResponse())
