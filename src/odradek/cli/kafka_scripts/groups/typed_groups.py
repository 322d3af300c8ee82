"""What `kafka-share-groups` and `kafka-streams-groups` have in common: option checks, `--list` and `--delete`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, TIMEOUT_MS, ClusterAccess
from odradek.cli.kafka_scripts.common.kafka_wording import exception
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options
from odradek.cli.kafka_scripts.groups.consumer_groups import ACTIONS, VIEWS
from odradek.cli.kafka_scripts.groups.group_descriptions import MISSING, print_table
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.group_description import EMPTY

_TIMEOUT_MS: Final = 30_000


def checked_action(options: Options, scenarios: Sequence[str]) -> str:
    """Return the action, after the checks that both scripts make. `scenarios` are the reset targets. Raises OptionMistake."""
    options.require(BOOTSTRAP)
    if len(options.given(ACTIONS)) != 1:
        raise OptionMistake(f"Command must include exactly one action: --{', --'.join(ACTIONS)}.")
    (action,) = options.given(ACTIONS)
    options.refuse_with("group", ["all-groups", "list"])
    if action == "delete-offsets" and len(options.values("group")) != 1:
        raise OptionMistake("Option [delete-offsets] takes exactly one [group]")
    if action != "list":
        require_one_of(options, action, ("all-groups", "group"))
    if action == "describe" and len(options.given(VIEWS)) > 1:
        raise OptionMistake("Option [describe] takes at most one of these options: [members], [offsets], [state]")
    if action == "describe" and options.value("state") is not None:
        raise OptionMistake("Option [describe] does not take a value for [state]")
    if action != "reset-offsets":
        if options.given(("execute", "dry-run")):
            raise OptionMistake("Only Option [reset-offsets] accepts [execute] or [dry-run]")
        return action
    if options.has("execute") and options.has("dry-run"):
        raise OptionMistake("Option [reset-offsets] only accepts one of [execute] and [dry-run]")
    if not options.given(("execute", "dry-run")):
        raise OptionMistake("Option [reset-offsets] takes the option: [execute] or [dry-run]")
    require_one_of(options, action, sorted(scenarios))
    for name in scenarios:
        options.refuse_with(name, [other for other in scenarios if other != name])
    return action


def require_one_of(options: Options, action: str, names: Sequence[str]) -> None:
    """Raise OptionMistake unless one of `names` is given."""
    if not options.given(names):
        raise OptionMistake(f"Option [{action}] takes one of these options: {', '.join(f'[{name}]' for name in names)}")


def admin_of(cluster: ClusterAccess, options: Options) -> AdminClient:
    return AdminClient(cluster.requester, min(options.number("timeout") or _TIMEOUT_MS, TIMEOUT_MS) / 1_000)


async def selected_groups(admin: AdminClient, options: Options, group_type: str) -> list[str]:
    if options.has("all-groups"):
        return [group.group_id for group in await admin.list_groups(types=[group_type])]
    return list(dict.fromkeys(options.values("group")))


async def print_list(admin: AdminClient, options: Options, group_type: str, states: Sequence[str]) -> None:
    groups = await admin.list_groups(states=states, types=[group_type])
    if options.has("state"):
        rows = [{"GROUP": group.group_id, "STATE": group.state} for group in groups]
        print_table({"GROUP": 15, "STATE": 0}, rows, growing=("GROUP",), is_set_off=False)
    else:
        for group in groups:
            print(group.group_id)


def coordinator_address(admin: AdminClient, node_id: int) -> str:
    broker = admin.broker(node_id)
    return MISSING if broker is None else str(broker.address)


async def delete_groups(admin: AdminClient, group_ids: Sequence[str], group_type: str, if_other_type: str) -> list[str]:
    """Delete those of the groups that are empty and have this type, print the results, and return the deleted groups."""
    states = {group.group_id: group.state for group in await admin.list_groups(types=[group_type])}
    reasons: dict[str, str] = {}
    for group_id in group_ids:
        if group_id not in states:
            reasons[group_id] = f"java.lang.IllegalArgumentException: Group '{group_id}' {if_other_type}."
        elif states[group_id] != EMPTY:
            reasons[group_id] = f"org.apache.kafka.common.errors.GroupNotEmptyException: {group_type} group '{group_id}' is not EMPTY."
    outcomes = await admin.delete_groups([group_id for group_id in group_ids if group_id not in reasons])
    reasons |= {group_id: exception(error) for group_id, error in outcomes.refused.items()}
    deleted = [group_id for group_id in group_ids if group_id in outcomes.done]
    kind, listed = group_type.lower(), ", ".join(f"'{group_id}'" for group_id in deleted)
    if not reasons:
        print(f"Deletion of requested {kind} groups ({listed}) was successful.")
        return deleted
    print(f"\nError: Deletion of some {kind} groups failed:")
    for group_id, reason in reasons.items():
        print(f"* Group '{group_id}' could not be deleted due to: {reason}")
    if deleted:
        print(f"\nThese {kind} groups were deleted successfully: {listed}")
    return deleted
