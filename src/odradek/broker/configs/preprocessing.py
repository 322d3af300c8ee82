"""A broker's preprocessing of config changes before it forwards them to the controller (`ConfigAdminManager`).

The broker rejects malformed resources, validates its own and the cluster-wide broker configs (only it knows its properties file), and
applies log level changes, which are never stored. A resource that gets an outcome here is not forwarded.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from typing import Protocol, TypeVar

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused, SettingError
from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.configs.log_levels import change_levels
from odradek.config.broker.dynamic import applicable, check_broker_change
from odradek.config.broker.log_settings import CORDONED_LOG_DIRS
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.resource_type import CLUSTER_DEFAULT, AlterOperation, ResourceType
from odradek.config.value_text import SettingType
from odradek.metadata.image import MetadataImage
from odradek.protocol.messages import alter_configs, incremental_alter_configs


class _Config(Protocol):
    @property
    def name(self) -> str: ...

    @property
    def value(self) -> str | None: ...


class Resource(Protocol):
    """A resource of either request."""

    @property
    def resource_type(self) -> int: ...

    @property
    def resource_name(self) -> str: ...

    @property
    def configs(self) -> Sequence[_Config]: ...


AnyResource = TypeVar("AnyResource", bound=Resource)

# A resource's outcome: None for success, or the error.
Outcome = RequestRefused | None


class Preprocessing:
    """Preprocesses one request on this broker or, with `is_at_controller`, on this node's controller.

    The controller does not revalidate the configs of another broker, which has checked them against its own properties file.
    """

    __slots__ = ("_configuration", "_image", "_is_at_controller", "_is_forwarded", "_node_id")

    def __init__(
        self, node_id: int, configuration: DynamicConfiguration, image: MetadataImage, *, is_at_controller: bool, is_forwarded: bool
    ) -> None:
        self._is_forwarded = is_forwarded
        self._is_at_controller = is_at_controller
        self._node_id = node_id
        self._configuration = configuration
        self._image = image

    def of_incremental(self, request: incremental_alter_configs.IncrementalAlterConfigsRequest) -> dict[int, Outcome]:
        """Return the outcomes, by position, of the resources that need not be forwarded."""

        def settle(resource: incremental_alter_configs.AlterConfigsResource) -> bool:
            absent = [c.name for c in resource.configs if c.config_operation != AlterOperation.DELETE and c.value is None]
            _refuse_absent(absent)
            if resource.resource_type == ResourceType.BROKER_LOGGER:
                change_levels(self._node_id, resource.resource_name, resource.configs, is_validation=request.validate_only)
                return True
            if resource.resource_type == ResourceType.BROKER:
                if self._is_direct_cordon_change(resource):
                    self._check_no_new_cordon(resource.resource_name, self._after(resource))
                if not self._is_of_another(resource):
                    self._check_broker(resource.resource_name, self._after(resource))
            return False

        return _outcomes(request.resources, settle)

    def of_legacy(self, request: alter_configs.AlterConfigsRequest) -> dict[int, Outcome]:
        """Return the outcomes, by position, of the resources that need not be forwarded."""

        def settle(resource: alter_configs.AlterConfigsResource) -> bool:
            _refuse_absent([config.name for config in resource.configs if config.value is None])
            if resource.resource_type == ResourceType.BROKER_LOGGER:
                raise RequestRefused(ErrorCode.INVALID_REQUEST, f"Unknown resource type {resource.resource_type}")
            if resource.resource_type == ResourceType.BROKER:
                after = {config.name: config.value for config in resource.configs if config.value is not None}
                if self._is_direct_cordon_change(resource):
                    self._check_no_new_cordon(resource.resource_name, after)
                if not self._is_of_another(resource):
                    self._check_broker(resource.resource_name, after)
            return False

        return _outcomes(request.resources, settle)

    def _is_of_another(self, resource: Resource) -> bool:
        name = resource.resource_name
        if name == CLUSTER_DEFAULT:
            return False
        try:
            node_id = int(name)
        except ValueError:
            raise RequestRefused(ErrorCode.INVALID_REQUEST, f"Node id must be an integer, but it is: {name}") from None
        if node_id != self._node_id and not self._is_at_controller:
            message = f"Unexpected broker id, expected {self._node_id}, but received {name}"
            raise RequestRefused(ErrorCode.INVALID_REQUEST, message)
        return node_id != self._node_id

    def _is_direct_cordon_change(self, resource: Resource) -> bool:
        return self._is_at_controller and not self._is_forwarded and any(one.name == CORDONED_LOG_DIRS.name for one in resource.configs)

    def _check_no_new_cordon(self, name: str, after: dict[str, str]) -> None:
        """Only the broker can validate its paths, so a request that bypasses it may only uncordon directories (KIP-1066)."""
        stored, wanted = (
            {path.strip() for path in configs.get(CORDONED_LOG_DIRS.name, "").split(",")} - {""}
            for configs in (self._image.configs.of(ResourceType.BROKER, name), after)
        )
        if not wanted <= stored:
            raise RequestRefused(
                ErrorCode.INVALID_CONFIG,
                f"A controller can only remove entries from {CORDONED_LOG_DIRS.name}. To add one, send the request to the broker.",
            )

    def _check_broker(self, name: str, after: dict[str, str]) -> None:
        is_per_broker = name != CLUSTER_DEFAULT
        configuration = self._configuration
        other_layer = configuration.cluster if is_per_broker else configuration.own
        try:
            configuration.check(
                check_broker_change(configuration.static, configuration.current, after, other_layer, is_per_broker=is_per_broker)
            )
        except SettingError as error:
            raise RequestRefused(ErrorCode.INVALID_REQUEST, str(error)) from error

    def _after(self, resource: incremental_alter_configs.AlterConfigsResource) -> dict[str, str]:
        """Return the resource's dynamic configs as they would be after the change."""
        stored = self._image.configs.of(ResourceType.BROKER, resource.resource_name)
        after, _ = applicable(stored, is_per_broker=resource.resource_name != CLUSTER_DEFAULT)
        for config in resource.configs:
            match config.config_operation:
                case AlterOperation.SET:
                    after[config.name] = config.value or ""
                case AlterOperation.DELETE:
                    after.pop(config.name, None)
                case AlterOperation.APPEND | AlterOperation.SUBTRACT:
                    after[config.name] = _changed_list(config, after.get(config.name))
                case unknown:
                    raise RequestRefused(ErrorCode.INVALID_REQUEST, f"Unknown operations type {unknown}")
        return after


def _changed_list(config: incremental_alter_configs.AlterableConfig, before: str | None) -> str:
    setting = BROKER_SETTINGS.get(config.name)
    is_append = config.config_operation == AlterOperation.APPEND
    if setting is None:
        raise RequestRefused(ErrorCode.INVALID_CONFIG, f"Unknown config name: {config.name}")
    if setting.type is not SettingType.LIST:
        operation = "append" if is_append else "subtract"
        raise RequestRefused(ErrorCode.INVALID_CONFIG, f"Config value {operation} is not allowed for config key: {config.name}")
    elements = [element for element in (before if before is not None else setting.default_text or "").split(",") if element]
    operands = (config.value or "").split(",")
    if is_append:
        present = set(elements)
        return ",".join([*elements, *(operand for operand in operands if operand not in present)])
    removed = set(operands)
    return ",".join(element for element in elements if element not in removed)


def _outcomes(resources: Sequence[AnyResource], settle: Callable[[AnyResource], bool]) -> dict[int, Outcome]:
    """`settle` either raises an error, or returns whether it has fully handled the resource."""
    counts = Counter((resource.resource_type, resource.resource_name) for resource in resources)
    outcomes: dict[int, Outcome] = {}
    for position, resource in enumerate(resources):
        try:
            if counts[resource.resource_type, resource.resource_name] > 1:
                raise RequestRefused(ErrorCode.INVALID_REQUEST, "Each resource must appear at most once.")
            if len({config.name for config in resource.configs}) < len(resource.configs):
                raise RequestRefused(ErrorCode.INVALID_REQUEST, "Error due to duplicate config keys")
            if resource.resource_type not in tuple(ResourceType):
                raise RequestRefused(ErrorCode.INVALID_REQUEST, f"Unknown resource type {resource.resource_type}")
            if settle(resource):
                outcomes[position] = None
        except RequestRefused as refused:
            outcomes[position] = refused
    return outcomes


def _refuse_absent(names: Sequence[str]) -> None:
    if names:
        raise RequestRefused(ErrorCode.INVALID_REQUEST, f"Null value not supported for : {', '.join(names)}")
