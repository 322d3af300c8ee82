"""Groups brokers into machines, which fail as a whole. Brokers that advertise the same host are on the same machine."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

_LOCAL_HOSTS: Final = frozenset({"localhost", "127.0.0.1", "::1"})


def machine_of(host: str) -> str:
    """The name of the machine with this host name or address."""
    name = host.strip("[]").lower()
    return "localhost" if name in _LOCAL_HOSTS else name


def shared_machines(hosts: Mapping[int, str]) -> dict[int, str]:
    """The machine of each broker. It is empty if machines cannot affect a placement: there is only one, or each has one broker."""
    machines = {node_id: machine_of(host) for node_id, host in hosts.items()}
    return machines if 1 < len(set(machines.values())) < len(machines) else {}
