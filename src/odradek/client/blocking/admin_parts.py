"""The parts of the blocking admin client, such as `admin.acls`. Each method has the signature and docstring of its asyncio original."""

from __future__ import annotations

import re
from collections.abc import Callable, Coroutine
from functools import wraps
from typing import Any, Concatenate, ParamSpec, TypeVar, final

from odradek.client.admin import access, other_groups, resources, standby
from odradek.client.blocking.loop_thread import LoopThread

Parameters = ParamSpec("Parameters")
Result = TypeVar("Result")


def blocking(
    operation: Callable[Concatenate[Any, Parameters], Coroutine[Any, Any, Result]],
) -> Callable[Concatenate[Any, Parameters], Result]:
    """Make a blocking method from a coroutine method. The `_target` method of its class returns the thread and the asyncio object."""

    @wraps(operation)
    def method(self: Any, /, *arguments: Parameters.args, **options: Parameters.kwargs) -> Result:
        thread, target = self._target()
        result: Result = thread.run(operation(target, *arguments, **options))
        return result

    method.__doc__ = re.sub(r"\(await (.*?\))\)(?=[.\[])", r"\1", operation.__doc__ or "").replace("await ", "")
    return method


class _Part:
    def __init__(self, admin_target: Callable[[], tuple[LoopThread, object]], name: str) -> None:
        self._admin_target = admin_target
        self._name = name

    def _target(self) -> tuple[LoopThread, object]:
        thread, admin = self._admin_target()
        return thread, getattr(admin, self._name)


@final
class Acls(_Part):
    """`admin.acls`: access control lists (ACLs)."""

    create = blocking(access.Acls.create)
    list = blocking(access.Acls.list)
    delete = blocking(access.Acls.delete)
    topic_operations = blocking(access.Acls.topic_operations)


@final
class ScramUsers(_Part):
    """`admin.users`: SCRAM credentials."""

    list = blocking(access.ScramUsers.list)
    set_password = blocking(access.ScramUsers.set_password)
    delete_password = blocking(access.ScramUsers.delete_password)


@final
class DelegationTokens(_Part):
    """`admin.tokens`: delegation tokens."""

    create = blocking(access.DelegationTokens.create)
    list = blocking(access.DelegationTokens.list)
    renew = blocking(access.DelegationTokens.renew)
    expire = blocking(access.DelegationTokens.expire)


@final
class ClientQuotas(_Part):
    """`admin.quotas`: quotas for users, client ids and IP addresses. `entity(user="alice")` builds a quota entity."""

    list = blocking(access.ClientQuotas.list)
    alter = blocking(access.ClientQuotas.alter)


@final
class ClusterSettings(_Part):
    """`admin.settings`: of topics, brokers, their loggers, groups and client metrics."""

    list = blocking(resources.ClusterSettings.list)
    describe = blocking(resources.ClusterSettings.describe)
    alter = blocking(resources.ClusterSettings.alter)


@final
class ClusterFeatures(_Part):
    """`admin.features`: cluster-wide feature levels, such as `metadata.version`."""

    describe = blocking(resources.ClusterFeatures.describe)
    update = blocking(resources.ClusterFeatures.update)


@final
class LogDirectories(_Part):
    """`admin.log_directories`: the brokers' log directories."""

    describe = blocking(resources.LogDirectories.describe)
    move = blocking(resources.LogDirectories.move)


@final
class ShareGroups(_Part):
    """`admin.share_groups`. Listing and deleting them is the same as for other groups."""

    describe = blocking(other_groups.ShareGroups.describe)
    starts = blocking(other_groups.ShareGroups.starts)
    set_starts = blocking(other_groups.ShareGroups.set_starts)
    forget_topics = blocking(other_groups.ShareGroups.forget_topics)


@final
class StreamsGroups(_Part):
    """`admin.streams_groups`. Listing and deleting them is the same as for other groups."""

    describe = blocking(other_groups.StreamsGroups.describe)


@final
class Standby(_Part):
    """`admin.standby`: the role of an Odradek cluster. A command only stores a request, and `status` shows its progress."""

    status = blocking(standby.Standby.status)
    promote = blocking(standby.Standby.promote)
    cancel_promotion = blocking(standby.Standby.cancel_promotion)
    forget_backup = blocking(standby.Standby.forget_backup)
    follow = blocking(standby.Standby.follow)
    remove = blocking(standby.Standby.remove)
    saved = blocking(standby.Standby.saved)
