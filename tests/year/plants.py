"""Faults that a run must find. Each is a few lines that are appended to a module in a copy of the sources."""

import shutil
from typing import NamedTuple


class Plant(NamedTuple):
    """`finding` is a part of the message with which the run must fail."""

    module: str
    code: str
    finding: str


PLANTS = {
    # The registry keeps a buffer for each registration.
    "leak": Plant(
        "registry/registry.py",
        """
_kept, _register = [], Registry.register
async def _leaking_register(*arguments, **options):
    _kept.append(b"x" * 300_000)
    return await _register(*arguments, **options)
Registry.register = _leaking_register
""",
        "memory of registry",
    ),
    # Retention deletes records two days early.
    "early-expiry": Plant(
        "broker/logs/housekeeping.py",
        """
_drop_from = LogHousekeeping._drop_from
LogHousekeeping._drop_from = lambda self, logs, now_ms: _drop_from(self, logs, now_ms + 2 * 86_400_000)
""",
        "early expiry",
    ),
    # Each new producer costs a pass over every offset that the node's topics have ever had.
    "scan": Plant(
        "broker/handlers/init_producer_id.py",
        """
_handle = handle
async def handle(node, request, context):
    for log in node.logs:
        if not log.topic_partition.topic.startswith("__"):
            for offset in range(log.log_end_offset):
                repr((log.topic_partition, offset))
    return await _handle(node, request, context)
""",
        "operation of idempotent producer",
    ),
}


def planted_source(source, names, target):
    shutil.copytree(source, target)
    for name in names:
        path = target / "odradek" / PLANTS[name].module
        assert not list(path.parent.glob(f"{path.stem}.*.so")), f"{path.name} is compiled, so its source is not used"
        path.write_text(path.read_text() + PLANTS[name].code)
    return target
