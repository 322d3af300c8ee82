"""IncrementalAlterConfigs and AlterConfigs on the controller.

Each resource in a request succeeds or fails on its own, and a failed one gets no records. A record holds the resulting value, so appending
to a list writes the whole list (`ConfigurationControlManager`). `config_rules` validates the result.

While eligible leader replicas (ELR, KIP-966) are enabled, the cluster-wide `min.insync.replicas` cannot be removed, brokers cannot override
it, and changing it clears the ELRs.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

from odradek.base.decision import Decision
from odradek.base.error_codes import ErrorCode
from odradek.base.quick_dataclass import dataclass
from odradek.config.broker.table import BROKER_SETTINGS, MIN_INSYNC_REPLICAS
from odradek.config.resource_type import CLUSTER_DEFAULT, RESOURCE_TYPES, AlterOperation, ResourceType
from odradek.config.setting import Setting
from odradek.config.topic.table import TOPIC_SETTINGS
from odradek.config.value_text import SettingType
from odradek.controller.config_rules import ConfigRules
from odradek.controller.refusal import RECORDS_PER_REQUEST_MAX, Refusal, too_many_records
from odradek.metadata.configs import ConfigResource
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.protocol.internal_records.metadata import ClearElrRecord, ConfigRecord, PartitionChangeRecord
from odradek.protocol.messages.alter_configs import AlterConfigsRequest, AlterConfigsResponse
from odradek.protocol.messages.alter_configs import AlterConfigsResourceResponse as LegacyResult
from odradek.protocol.messages.incremental_alter_configs import (
    AlterConfigsResourceResponse,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)

ELIGIBLE_LEADER_REPLICAS = "eligible.leader.replicas.version"
# Older readers of the log store a value's length in 16 bits.
VALUE_LENGTH_MAX = 32_767

# APPEND and SUBTRACT work only for these resource types, because Kafka's controller does not know the config types of the others.
SETTINGS_BY_TYPE: Mapping[int, Mapping[str, Setting[object]]] = {ResourceType.TOPIC: TOPIC_SETTINGS, ResourceType.BROKER: BROKER_SETTINGS}


@dataclass(frozen=True, slots=True)
class Operation:
    """One IncrementalAlterConfigs operation on one config."""

    name: str
    kind: int
    value: str | None


def decide_incremental_alter_configs(
    image: MetadataImage, request: IncrementalAlterConfigsRequest, rules: ConfigRules
) -> Decision[MetadataRecord, IncrementalAlterConfigsResponse]:
    """Return records for every resource whose operations are all valid, and a result for each resource.

    Raises:
        RequestRefused: POLICY_VIOLATION, the request would write too many records.
    """
    change = _Change(image, rules)
    counts = _counts([ConfigResource(resource.resource_type, resource.resource_name) for resource in request.resources])
    outcomes: dict[ConfigResource, Refusal | None] = {}
    for asked in request.resources:
        resource = ConfigResource(asked.resource_type, asked.resource_name)
        if resource in outcomes:
            continue
        outcomes[resource] = _request_refusal(resource, counts)
        if outcomes[resource] is None:
            operations = {config.name: Operation(config.name, config.config_operation, config.value) for config in asked.configs}
            outcomes[resource] = change.alter(resource, list(operations.values()))
    results = [
        AlterConfigsResourceResponse(
            error_code=ErrorCode.NONE if refusal is None else refusal.code,
            error_message=None if refusal is None else refusal.message,
            resource_type=resource.type,
            resource_name=resource.name,
        )
        for resource, refusal in outcomes.items()
    ]
    return Decision(records=change.records(request.validate_only), response=IncrementalAlterConfigsResponse(responses=results))


def decide_alter_configs(
    image: MetadataImage, request: AlterConfigsRequest, rules: ConfigRules
) -> Decision[MetadataRecord, AlterConfigsResponse]:
    """Like `decide_incremental_alter_configs`, but configs that the request omits are removed from the resource.

    Raises:
        RequestRefused: POLICY_VIOLATION, the request would write too many records.
    """
    change = _Change(image, rules)
    counts = _counts([ConfigResource(resource.resource_type, resource.resource_name) for resource in request.resources])
    outcomes: dict[ConfigResource, Refusal | None] = {}
    for asked in request.resources:
        resource = ConfigResource(asked.resource_type, asked.resource_name)
        if resource in outcomes:
            continue
        outcomes[resource] = _request_refusal(resource, counts)
        if outcomes[resource] is None:
            outcomes[resource] = change.replace(resource, {config.name: config.value for config in asked.configs})
    results = [
        LegacyResult(
            error_code=ErrorCode.NONE if refusal is None else refusal.code,
            error_message=None if refusal is None else refusal.message,
            resource_type=resource.type,
            resource_name=resource.name,
        )
        for resource, refusal in outcomes.items()
    ]
    return Decision(records=change.records(request.validate_only), response=AlterConfigsResponse(responses=results))


def _counts(resources: Sequence[ConfigResource]) -> dict[ConfigResource, int]:
    counts: dict[ConfigResource, int] = {}
    for resource in resources:
        counts[resource] = counts.get(resource, 0) + 1
    return counts


def _request_refusal(resource: ConfigResource, counts: Mapping[ConfigResource, int]) -> Refusal | None:
    if resource.type not in RESOURCE_TYPES:
        return Refusal(ErrorCode.UNSUPPORTED_VERSION, f"Unknown resource type {resource.type}.")
    return Refusal(ErrorCode.INVALID_REQUEST, "Duplicate resource.") if counts[resource] > 1 else None


class _Change:
    """Collects the records of one request."""

    __slots__ = ("_image", "_records", "_rules")

    def __init__(self, image: MetadataImage, rules: ConfigRules) -> None:
        self._image = image
        self._rules = rules
        self._records: list[ConfigRecord] = []

    def alter(self, resource: ConfigResource, operations: Sequence[Operation]) -> Refusal | None:
        """Apply `operations` atomically."""
        before = self._image.configs.of(resource.type, resource.name)
        records = []
        for operation in operations:
            value = _value_after(resource, operation, before.get(operation.name))
            if isinstance(value, Refusal):
                return value
            records += _records_of(resource, operation.name, before.get(operation.name), value)
        return self._take(resource, before, records)

    def replace(self, resource: ConfigResource, after: Mapping[str, str | None]) -> Refusal | None:
        """Atomically replace all configs of `resource` with `after`."""
        before = self._image.configs.of(resource.type, resource.name)
        records = []
        for name, value in after.items():
            records += _records_of(resource, name, before.get(name), value)
        records += [_record(resource, name, None) for name in before if name not in after]
        return self._take(resource, before, records)

    def _take(self, resource: ConfigResource, before: Mapping[str, str], records: Sequence[ConfigRecord]) -> Refusal | None:
        after = dict(before)
        for record in records:
            refusal = _record_refusal(record, is_elr_enabled=self._is_elr_enabled)
            if refusal is not None:
                return refusal
            if record.value is None:
                after.pop(record.name, None)
            else:
                after[record.name] = record.value
        refusal = self._rules.refusal(self._image, resource, after) or self._absence(resource)
        if refusal is None:
            self._records.extend(records)
        return refusal

    def _absence(self, resource: ConfigResource) -> Refusal | None:
        if resource.type == ResourceType.TOPIC and resource.name not in self._image.topics.by_name:
            return Refusal(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"The topic '{resource.name}' does not exist.")
        if resource.type == ResourceType.BROKER and resource.name != CLUSTER_DEFAULT:
            node_id = int(resource.name)
            cluster = self._image.cluster
            if node_id not in cluster.brokers and node_id not in cluster.controllers:
                return Refusal(ErrorCode.BROKER_ID_NOT_REGISTERED, f"No node with id {node_id} found.")
        return None

    @property
    def _is_elr_enabled(self) -> bool:
        return self._image.features.level(ELIGIBLE_LEADER_REPLICAS) > 0

    def records(self, is_validation: bool) -> list[MetadataRecord]:
        """Return the records to write, or none for a validate-only request."""
        if len(self._records) > RECORDS_PER_REQUEST_MAX:
            raise too_many_records()
        if is_validation:
            return []
        return with_cleared_elr(self._image, self._records)


def with_cleared_elr(image: MetadataImage, records: Sequence[ConfigRecord]) -> list[MetadataRecord]:
    """`records`, followed by those that clear the ELR of the topics whose `min.insync.replicas` they change."""
    cleared: list[ClearElrRecord] = []
    if image.features.level(ELIGIBLE_LEADER_REPLICAS) > 0:
        for record in records:
            if record.name == MIN_INSYNC_REPLICAS.name:
                is_topic = record.resource_type == ResourceType.TOPIC
                cleared.append(ClearElrRecord(topic_name=record.resource_name) if is_topic else ClearElrRecord())
    return [*records, *cleared, *_restore_only_replicas(image, {record.topic_name for record in cleared})]


def _restore_only_replicas(image: MetadataImage, cleared_topics: set[str]) -> list[PartitionChangeRecord]:
    """Keep the only replica of an offline partition electable after its ELR is cleared. An empty name stands for all topics.

    Such a replica is complete for any `min.insync.replicas`. Unclean recovery covers only partitions with several replicas.
    """
    by_name = image.topics.by_name
    topics = by_name.values() if "" in cleared_topics else [by_name[name] for name in sorted(cleared_topics) if name in by_name]
    return [
        PartitionChangeRecord(
            topic_id=topic.id,
            partition_id=index,
            eligible_leader_replicas=list(partition.eligible_leader_replicas),
            last_known_elr=list(partition.last_known_elr),
        )
        for topic in topics
        for index, partition in topic.partitions.items()
        if len(partition.replicas) == 1 and (partition.eligible_leader_replicas or partition.last_known_elr)
    ]


def _value_after(resource: ConfigResource, operation: Operation, before: str | None) -> str | Refusal | None:
    match operation.kind:
        case AlterOperation.SET:
            return operation.value
        case AlterOperation.DELETE:
            return None
        case AlterOperation.APPEND | AlterOperation.SUBTRACT:
            kind = AlterOperation(operation.kind).name
            setting = SETTINGS_BY_TYPE.get(resource.type, {}).get(operation.name)
            if setting is None or setting.type is not SettingType.LIST:
                return Refusal(ErrorCode.INVALID_CONFIG, f"Can't {kind} to key {operation.name} because its type is not LIST.")
            elements = [element for element in (before if before is not None else setting.default_text or "").split(",") if element]
            return _changed_list(elements, (operation.value or "").split(","), is_append=operation.kind == AlterOperation.APPEND)
        case _:
            return Refusal(ErrorCode.INVALID_REQUEST, f"Unknown operations type {operation.kind}")


def _changed_list(elements: list[str], operands: Sequence[str], *, is_append: bool) -> str:
    if is_append:
        present = set(elements)
        return ",".join([*elements, *(operand for operand in dict.fromkeys(operands) if operand not in present)])
    # Each operand removes the first occurrence of its value.
    to_remove, kept = Counter(operands), []
    for element in elements:
        if to_remove[element]:
            to_remove[element] -= 1
        else:
            kept.append(element)
    return ",".join(kept)


def _records_of(resource: ConfigResource, name: str, before: str | None, after: str | None) -> list[ConfigRecord]:
    # KAFKA-14136: a broker must be notified of an unchanged value too, because the file it refers to (a keystore) may have changed.
    return [_record(resource, name, after)] if before != after or resource.type == ResourceType.BROKER else []


def _record(resource: ConfigResource, name: str, value: str | None) -> ConfigRecord:
    return ConfigRecord(resource_type=resource.type, resource_name=resource.name, name=name, value=value)


def _record_refusal(record: ConfigRecord, *, is_elr_enabled: bool) -> Refusal | None:
    if is_elr_enabled and record.name == MIN_INSYNC_REPLICAS.name and record.resource_type == ResourceType.BROKER:
        if record.resource_name != CLUSTER_DEFAULT:
            message = f"Broker-level {MIN_INSYNC_REPLICAS.name} cannot be altered while ELR is enabled."
            return Refusal(ErrorCode.INVALID_CONFIG, message)
        if record.value is None:
            message = f"Cluster-level {MIN_INSYNC_REPLICAS.name} cannot be removed while ELR is enabled."
            return Refusal(ErrorCode.INVALID_CONFIG, message)
    if record.value is not None and len(record.value.encode("utf-16-le", "surrogatepass")) // 2 > VALUE_LENGTH_MAX:
        message = f"The configuration value cannot be added because it exceeds the maximum value size of {VALUE_LENGTH_MAX} bytes."
        return Refusal(ErrorCode.INVALID_CONFIG, message)
    return None
