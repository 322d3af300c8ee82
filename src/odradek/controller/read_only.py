"""The metadata changes that a standby or a stopped primary rejects, because they are the primary's to make."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, cast

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.config.resource_type import CLUSTER_DEFAULT, ResourceType
from odradek.config.topic.followed_defaults import FOLLOWED_DEFAULTS, LOCAL_TOPIC_SETTINGS
from odradek.metadata.image import MetadataImage
from odradek.metadata.standby_state import LOCAL_USER, SEPARATE_USER, is_local_topic, standby_values, write_rejection
from odradek.protocol import api_keys
from odradek.protocol.message import Message

if TYPE_CHECKING:
    from odradek.protocol.messages.alter_user_scram_credentials import AlterUserScramCredentialsRequest
    from odradek.protocol.messages.create_topics import CreateTopicsRequest
    from odradek.protocol.messages.delete_topics import DeleteTopicsRequest
    from odradek.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsRequest

_ALWAYS_COPIED: Final = frozenset(
    {
        api_keys.CREATE_PARTITIONS,
        api_keys.CREATE_ACLS,
        api_keys.DELETE_ACLS,
        api_keys.ALTER_CLIENT_QUOTAS,
        api_keys.CREATE_DELEGATION_TOKEN,
        api_keys.RENEW_DELEGATION_TOKEN,
        api_keys.EXPIRE_DELEGATION_TOKEN,
    }
)


def require_writable(image: MetadataImage, request: Message) -> None:
    """Raises RequestRefused if the cluster is read-only, and the request changes metadata that a standby copies."""
    reason = write_rejection(image)
    if reason is not None and _changes_copied_metadata(image, request):
        raise RequestRefused(ErrorCode.POLICY_VIOLATION, reason)


def _changes_copied_metadata(image: MetadataImage, request: Message) -> bool:
    if request.API_KEY == api_keys.CREATE_TOPICS:
        return any(not is_local_topic(topic.name) for topic in cast("CreateTopicsRequest", request).topics)
    if request.API_KEY == api_keys.DELETE_TOPICS:
        deletion = cast("DeleteTopicsRequest", request)
        return not all(is_local_topic(name or "") for name in [*deletion.topic_names, *(topic.name for topic in deletion.topics)])
    if request.API_KEY == api_keys.ALTER_USER_SCRAM_CREDENTIALS:
        changes = cast("AlterUserScramCredentialsRequest", request)
        users = [change.name for change in changes.deletions] + [change.name for change in changes.upsertions]
        values = standby_values(image)
        return any(f"{LOCAL_USER}{user}" not in values and f"{SEPARATE_USER}{user}" not in values for user in users)
    if request.API_KEY in (api_keys.ALTER_CONFIGS, api_keys.INCREMENTAL_ALTER_CONFIGS):
        return _changes_copied_configs(cast("IncrementalAlterConfigsRequest", request))
    return request.API_KEY in _ALWAYS_COPIED


def _changes_copied_configs(request: IncrementalAlterConfigsRequest) -> bool:
    """AlterConfigs has the same fields, but also removes the configs that it does not name."""
    is_incremental = request.API_KEY == api_keys.INCREMENTAL_ALTER_CONFIGS
    for resource in request.resources:
        names = [config.name for config in resource.configs]
        if resource.resource_type == ResourceType.BROKER:
            is_local = resource.resource_name != CLUSTER_DEFAULT or (is_incremental and FOLLOWED_DEFAULTS.keys().isdisjoint(names))
        elif resource.resource_type == ResourceType.TOPIC:
            is_throttle = is_incremental and all(name in LOCAL_TOPIC_SETTINGS for name in names)
            is_local = is_throttle or is_local_topic(resource.resource_name)
        else:
            is_local = False
        if not is_local:
            return True
    return False
