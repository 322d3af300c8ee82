"""GET requests over connections that stay open, sent by the generator that brokers get theirs from (`generator.py`)."""

from __future__ import annotations

from collections.abc import Sequence

from benchmarks.brokers.candidates import Broker
from benchmarks.load.generator import LoadOutcome, LoadPlan, run_load

_REQUEST = "GET {} HTTP/1.1\r\nHost: localhost\r\nAccept: application/vnd.schemaregistry.v1+json\r\n{}\r\n"


def run_http_load(
    port: int, paths: Sequence[str], *, connections: int, seconds: float, per_second: float = 0, headers: str = ""
) -> LoadOutcome:
    """Ask for all paths in turn: at a pace, or without one on each connection as soon as it has its response.

    Raises:
        NotMeasurable: a response is no success, or the server does not keep up with the pace.
    """
    requests = [_REQUEST.format(path, headers).encode() for path in paths]
    plan = LoadPlan(
        frames=[len(request).to_bytes(4, "big") + request for request in requests],
        connections=connections,
        in_flight=1,
        measured_s=seconds,
        rate=per_second,
        is_http=True,
    )
    return run_load(Broker(host="127.0.0.1", port=port, process_id=None, data_directory=None), plan)
