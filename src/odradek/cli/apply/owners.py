"""The owners that a folder states for its connectors and SQL definitions."""

from __future__ import annotations

from odradek.cli.apply.plan import transition


def owner_details(previous: str | None, owner: str | None, *, is_new: bool) -> list[str]:
    """The line of a plan that shows an owner, given as principals."""
    if owner is None or owner == previous:
        return []
    return [transition("owner", None if is_new else previous or "none", owner)]


def transfer_cost(previous: str | None, owner: str) -> str:
    former = "the service" if previous is None else previous
    return f"it then has the permissions of {owner} instead of {former}, and only that user and administrators can change it"
