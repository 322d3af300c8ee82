"""The worker's REST errors. They use Kafka's messages, because tools match on them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence

from odradek.web.refusal import HttpRefusal


class LedElsewhere(Exception):
    """The request must be forwarded to the worker at `url`. `catch_up` waits until this worker has seen the resulting change."""

    def __init__(self, url: str, catch_up: Callable[[], Awaitable[None]]) -> None:
        super().__init__(url)
        self.url = url
        self.catch_up = catch_up


def not_found(connector: str) -> HttpRefusal:
    return HttpRefusal(404, f"Connector {connector} not found")


def not_stopped(connector: str) -> HttpRefusal:
    return HttpRefusal(
        400,
        "Connectors must be in the STOPPED state before their offsets can be modified. This can be done for the specified connector by "
        f"issuing a 'PUT' request to the '/connectors/{connector}/stop' endpoint",
    )


def unknown(connector: str) -> HttpRefusal:
    return HttpRefusal(404, f"Unknown connector {connector}")


def no_leader() -> HttpRefusal:
    return HttpRefusal(409, "Cannot complete request momentarily due to no known leader URL, likely because a rebalance was underway.")


def one_address(url: str) -> HttpRefusal:
    return HttpRefusal(
        500,
        f"The leader advertises {url}, and so does this worker: start workers on different machines with --host, or set "
        "rest.advertised.host.name on each",
    )


def invalid(problems: Mapping[str, Sequence[str]]) -> HttpRefusal:
    """The error for an invalid configuration, with one validation error per line."""
    lines = [line for found in problems.values() for line in found]
    return HttpRefusal(
        400,
        f"Connector configuration is invalid and contains the following {len(lines)} error(s):\n"
        + "\n".join(lines)
        + "\nYou can also find the above list of errors at the endpoint `/connector-plugins/{connectorType}/config/validate`",
    )
