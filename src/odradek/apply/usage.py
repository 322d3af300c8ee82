"""What the services use, for one plan or export. They are contacted only on first use."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from functools import cached_property
from typing import final

from odradek.apply.cluster import Cluster
from odradek.services.core.usage import Usage, Use
from odradek.web.clients.usage import reported_usage
from odradek.web.service_topics import add_guesses


@final
class UsageReader:
    """`notes` gets a line for each service that does not respond."""

    def __init__(self, cluster: Cluster, notes: list[str]) -> None:
        self._cluster = cluster
        self._notes = notes

    @cached_property
    def reported(self) -> Usage:
        cluster = self._cluster
        usage, notes = cluster.run(reported_usage(cluster.admin, cluster.target.bootstrap, cluster.target.config, cluster.given_urls))
        self._notes += notes
        return usage

    def of_topics(self, names: Collection[str]) -> Usage:
        """The reported uses, and the guesses for these topics."""
        if not names:
            return Usage()
        self._cluster.progress.show("finding the services' topics")
        usage = Usage(self.reported.uses)
        self._cluster.run(add_guesses(usage, self._cluster.admin, names))
        return usage


def internal_topic_notes(outcome: str, uses: Mapping[str, Use], hint: str = "") -> list[str]:
    """Explain why these topics are kept or omitted. `hint` follows the reason for the guessed ones."""
    notes = [f"{outcome}: topic {name} {use.purpose}" for name, use in uses.items() if not use.is_guess]
    if guessed := [name for name, use in uses.items() if use.is_guess]:
        notes.append(f"{outcome}, because they look like internal topics{hint}: {', '.join(guessed)}")
    return notes
