"""UpdateFeatures: upgrades or downgrades the cluster's finalized feature levels (KIP-584; `FeatureControlManager`).

A level is allowed if every registered broker, every voter and every other controller that has not departed supports it. A downgrade is
allowed if it loses no metadata. The updates of a request are applied atomically.
"""

from __future__ import annotations

from collections.abc import Mapping

from odradek.base.decision import Decision
from odradek.base.error_codes import ErrorCode
from odradek.base.quick_dataclass import dataclass
from odradek.config.broker.log_settings import MIN_INSYNC_REPLICAS
from odradek.controller.activation import min_insync_replicas_record
from odradek.controller.controller_registrations import QuorumPresence
from odradek.controller.refusal import Refusal
from odradek.controller.topic_defaults import TopicDefaults
from odradek.metadata.feature_levels import (
    CONTROLLER_REGISTRATION_SINCE,
    CONTROLLER_UNREGISTRATION_SINCE,
    ELIGIBLE_LEADER_REPLICAS_VERSION,
    ELIGIBLE_LEADERS_SINCE,
    KRAFT_VERSION,
    METADATA_FORMAT_CHANGES,
    METADATA_VERSION,
    SUPPORTED_FEATURES,
)
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.version_range import VersionRange
from odradek.protocol.field_versions import UPDATE_FEATURES_RESULTS_UNTIL
from odradek.protocol.internal_records.metadata import FeatureLevelRecord, UnregisterControllerRecord
from odradek.protocol.message import Message
from odradek.protocol.messages.update_features import UpdatableFeatureResult, UpdateFeaturesRequest, UpdateFeaturesResponse

UPGRADE = 1
SAFE_DOWNGRADE = 2
UNSAFE_DOWNGRADE = 3
UNSUPPORTED = VersionRange(0, 0)


@dataclass(frozen=True, slots=True, kw_only=True)
class FeatureUpdates:
    """Decides feature updates against one image."""

    image: MetadataImage
    node_id: int
    kraft_version: int
    defaults: TopicDefaults
    presence: QuorumPresence
    obstacle_to_dynamic_voters: str | None = None

    def decide(self, request: UpdateFeaturesRequest, api_version: int) -> Decision[MetadataRecord, UpdateFeaturesResponse]:
        """Apply all updates, or none and return the first error."""
        proposed = {update.feature: update.max_version_level for update in request.feature_updates}
        records: list[MetadataRecord] = []
        for update in request.feature_updates:
            upgrade_type = update.upgrade_type
            if api_version == 0:
                upgrade_type = SAFE_DOWNGRADE if update.allow_downgrade else UPGRADE
            outcome = self._update(update.feature, update.max_version_level, upgrade_type, proposed)
            if isinstance(outcome, Refusal):
                message = f"The update failed for all features since the following feature had an error: {outcome.message}"
                return Decision.refused(UpdateFeaturesResponse(error_code=outcome.code, error_message=message))
            records += outcome
        if proposed.get(ELIGIBLE_LEADER_REPLICAS_VERSION, 0) > 0:
            records = self._cluster_wide_min_insync_replicas() + records
        records += self._outdated_registrations(proposed)
        response = UpdateFeaturesResponse(error_message=None)
        if api_version <= UPDATE_FEATURES_RESULTS_UNTIL:
            response.results = [UpdatableFeatureResult(feature=name, error_message=ErrorCode.NONE.name) for name in proposed]
        return Decision(records=[] if request.validate_only else records, response=response)

    def _update(self, name: str, level: int, upgrade_type: int, proposed: Mapping[str, int]) -> list[MetadataRecord] | Refusal:
        current = self.kraft_version if name == KRAFT_VERSION else self.image.features.level(name)
        complaint = self._complaint(name, level, current, upgrade_type)
        if complaint is not None:
            return _invalid(f"Invalid update version {level} for feature {name}. {complaint}")
        if name == METADATA_VERSION:
            return self._update_metadata_version(level, current, upgrade_type)
        if name == KRAFT_VERSION:
            return self._update_kraft_version(level, current)
        metadata_version = proposed.get(METADATA_VERSION, self.image.features.metadata_version_or_minimum)
        if name == ELIGIBLE_LEADER_REPLICAS_VERSION and level > 0 and metadata_version < ELIGIBLE_LEADERS_SINCE:
            return _invalid(
                f"Invalid update version {level} for feature {name}. {name} could not be set to {level} because it depends on "
                f"{METADATA_VERSION} level {ELIGIBLE_LEADERS_SINCE}"
            )
        return [FeatureLevelRecord(name=name, feature_level=level)]

    def _update_kraft_version(self, level: int, current: int) -> list[MetadataRecord] | Refusal:
        """kraft.version has no metadata record: the quorum writes a control record for it (`raises_kraft_version`)."""
        if level < current:
            return _invalid(f"Invalid update version {level} for feature {KRAFT_VERSION}. Can't downgrade the version of this feature.")
        if level > current and self.obstacle_to_dynamic_voters is not None:
            return _invalid(f"Invalid update version {level} for feature {KRAFT_VERSION}. {self.obstacle_to_dynamic_voters}")
        return []

    def _complaint(self, name: str, level: int, current: int, upgrade_type: int) -> str | None:
        if upgrade_type not in (UPGRADE, SAFE_DOWNGRADE, UNSAFE_DOWNGRADE):
            return "The controller does not support the given upgrade type."
        if level < 0:
            return "A feature version cannot be less than 0."
        unsupported = self._unsupported(name, level)
        if unsupported is not None:
            return unsupported
        if level > current and name != KRAFT_VERSION and (unregistered := self._unregistered_voters()):
            return f"controller {unregistered[0]} has not registered, and may not support this feature"
        if level < current and upgrade_type == UPGRADE:
            return "Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade."
        if level > current and upgrade_type != UPGRADE:
            return "Can't downgrade to a newer version."
        return None if name in SUPPORTED_FEATURES or name == KRAFT_VERSION or current else f"Feature {name} not found."

    def _unsupported(self, name: str, level: int) -> str | None:
        complaint = _outside(f"Local controller {self.node_id}", level, SUPPORTED_FEATURES.get(name, UNSUPPORTED))
        if complaint is not None:
            return complaint
        for broker in self.image.cluster.brokers.values():
            complaint = _outside(f"Broker {broker.node_id}", level, broker.supported_features.get(name, UNSUPPORTED))
            if complaint is not None:
                return complaint
        for controller in self.image.cluster.controllers.values():
            if controller.node_id == self.node_id or self.presence.has_departed(controller.node_id):
                continue
            complaint = _outside(f"Controller {controller.node_id}", level, controller.supported_features.get(name, UNSUPPORTED))
            if complaint is None:
                continue
            if self.presence.voter_ids and controller.node_id not in self.presence.voter_ids:
                return f"{complaint.removesuffix('.')}. Upgrade it, or stop it and retry after broker.session.timeout.ms."
            return complaint
        return None

    def _unregistered_voters(self) -> list[int]:
        if self.image.features.metadata_version_or_minimum < CONTROLLER_REGISTRATION_SINCE:
            return []
        return sorted(self.presence.voter_ids - {self.node_id, *self.image.cluster.controllers})

    def _outdated_registrations(self, proposed: Mapping[str, int]) -> list[MetadataRecord]:
        """Unregister the departed controllers that do not support the new levels. They would block an Apache Kafka controller."""
        if proposed.get(METADATA_VERSION, self.image.features.metadata_version_or_minimum) < CONTROLLER_UNREGISTRATION_SINCE:
            return []
        records: list[MetadataRecord] = []
        for controller in self.image.cluster.controllers.values():
            is_supported = all(controller.supported_features.get(name, UNSUPPORTED).allows(level) for name, level in proposed.items())
            if not is_supported and self.presence.has_departed(controller.node_id):
                records.append(UnregisterControllerRecord(controller_id=controller.node_id))
        return records

    def _update_metadata_version(self, level: int, current: int, upgrade_type: int) -> list[MetadataRecord] | Refusal:
        if any(level < change <= current for change in METADATA_FORMAT_CHANGES):
            reason = (
                "Unsafe metadata downgrade is not supported in this version."
                if upgrade_type == UNSAFE_DOWNGRADE
                else "Refusing to perform the requested downgrade because it might delete metadata information."
            )
            return _invalid(f"Unsupported metadata.version downgrade from {current} to {level}. {reason}")
        return [FeatureLevelRecord(name=METADATA_VERSION, feature_level=level)]

    def _cluster_wide_min_insync_replicas(self) -> list[MetadataRecord]:
        # ELR needs one min.insync.replicas for the whole cluster, so it must be in the log and not in each node's file.
        if MIN_INSYNC_REPLICAS.name in self.image.configs.of_cluster():
            return []
        return [min_insync_replicas_record(self.defaults)]


def raises_kraft_version(request: UpdateFeaturesRequest, response: Message, kraft_version: int) -> bool:
    """Whether a successful request also requires the quorum to raise kraft.version."""
    assert isinstance(response, UpdateFeaturesResponse), f"{response.NAME} is not a response to UpdateFeatures"
    if request.validate_only or response.error_code != ErrorCode.NONE:
        return False
    return any(update.feature == KRAFT_VERSION and update.max_version_level > kraft_version for update in request.feature_updates)


def _outside(who: str, level: int, supported: VersionRange) -> str | None:
    if supported.allows(level):
        return None
    if supported.maximum == 0:
        return f"{who} does not support this feature."
    return f"{who} only supports versions {supported.minimum}-{supported.maximum}"


def _invalid(message: str) -> Refusal:
    return Refusal(ErrorCode.INVALID_UPDATE_VERSION, message)
