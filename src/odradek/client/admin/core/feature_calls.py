"""Requests for the cluster's feature levels (`Admin.describeFeatures`, `updateFeatures`; KIP-584)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from enum import IntEnum
from functools import partial
from typing import final

from odradek.base.error_codes import ErrorCode
from odradek.client.admin.core.cluster_calls import AT_CONTROLLER, WHOLE_CLUSTER
from odradek.client.admin.core.topic_calls import CHANGE_TIMEOUT_MS
from odradek.client.connection.core.keyed_call import ApiResult, Ask
from odradek.client.connection.core.lookups import ControllerLookup
from odradek.protocol.field_versions import UPDATE_FEATURES_UPGRADE_TYPE_SINCE
from odradek.protocol.message import Message
from odradek.protocol.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from odradek.protocol.messages.update_features import FeatureUpdateKey, UpdateFeaturesRequest, UpdateFeaturesResponse


@final
@dataclass(frozen=True, slots=True)
class FeatureDescription:
    """The finalized level, which is 0 for a disabled feature, and the range that the responding broker supports."""

    level: int
    supported_min: int
    supported_max: int


@final
@dataclass(frozen=True, slots=True)
class Features:
    """All features by name, and the epoch of the finalized levels, which is None if the broker does not know it."""

    by_name: Mapping[str, FeatureDescription]
    epoch: int | None


class LevelChange(IntEnum):
    """The upgrade type. An unsafe downgrade may lose metadata."""

    UPGRADE = 1
    SAFE_DOWNGRADE = 2
    UNSAFE_DOWNGRADE = 3


@final
class DescribeFeatures:
    """Reads the features from an ApiVersions response."""

    def __init__(self) -> None:
        self.lookup: ControllerLookup[str] = ControllerLookup()

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        request = ApiVersionsRequest(client_software_name="odradek", client_software_version="1")
        yield Ask(request, ApiVersionsResponse, [WHOLE_CLUSTER])

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, Features]:
        assert isinstance(response, ApiVersionsResponse)
        api_result: ApiResult[str, Features] = ApiResult()
        if response.error_code != ErrorCode.NONE:
            api_result.add_error(WHOLE_CLUSTER, response.error_code, None, AT_CONTROLLER)
            return api_result
        levels = {one.name: one.max_version_level for one in response.finalized_features}
        by_name = {
            one.name: FeatureDescription(levels.get(one.name, 0), one.min_version, one.max_version)
            for one in sorted(response.supported_features, key=lambda one: one.name)
        }
        epoch = response.finalized_features_epoch
        api_result.done[WHOLE_CLUSTER] = Features(by_name, epoch if epoch >= 0 else None)
        return api_result


@final
class UpdateFeatures:
    """Changes feature levels atomically. The key is the feature, and level 0 disables it."""

    def __init__(self, levels: Mapping[str, int], change: LevelChange, *, is_dry_run: bool) -> None:
        self.lookup: ControllerLookup[str] = ControllerLookup()
        self._levels = levels
        self._change = change
        self._is_dry_run = is_dry_run

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        names = list(keys)
        updates = [FeatureUpdateKey(feature=name, max_version_level=self._levels[name], upgrade_type=self._change) for name in names]
        request = UpdateFeaturesRequest(timeout_ms=CHANGE_TIMEOUT_MS, feature_updates=updates, validate_only=self._is_dry_run)
        instead = None if self._is_dry_run else partial(self._before_upgrade_types, names)
        yield Ask(request, UpdateFeaturesResponse, names, version_min=UPDATE_FEATURES_UPGRADE_TYPE_SINCE, instead=instead)

    def _before_upgrade_types(self, names: Collection[str]) -> Iterator[Ask[str]]:
        may_go_down = self._change is not LevelChange.UPGRADE
        updates = [FeatureUpdateKey(feature=name, max_version_level=self._levels[name], allow_downgrade=may_go_down) for name in names]
        request = UpdateFeaturesRequest(timeout_ms=CHANGE_TIMEOUT_MS, feature_updates=updates)
        yield Ask(request, UpdateFeaturesResponse, list(names), version_max=UPDATE_FEATURES_UPGRADE_TYPE_SINCE - 1)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, None]:
        assert isinstance(response, UpdateFeaturesResponse)
        api_result: ApiResult[str, None] = ApiResult()
        codes = {one.feature: (one.error_code, one.error_message) for one in response.results}
        for name in ask.keys:
            # From version 2 on there is one result for all, because all are changed together.
            code, message = codes.get(name, (response.error_code, response.error_message))
            api_result.add_outcome(name, response.error_code or code, response.error_message or message, AT_CONTROLLER)
        return api_result
