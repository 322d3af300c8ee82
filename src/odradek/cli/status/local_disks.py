"""Names the disk for which a silent node on this machine is waiting. A node whose event loop waits for a disk cannot report that itself.

Linux shows such a wait as the state `D` of the process's main thread. The result is empty for another user's process, and without `/proc`.
"""

from __future__ import annotations

import socket
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from odradek.cli.node.machine_addresses import machine_addresses
from odradek.cli.node.port_owner import PortOwner, owner_of
from odradek.client.connection.core.address import Address
from odradek.health.verdict import WAIT_LONGER, Level, Problem
from odradek.net.loopback import is_loopback

# A healthy node is in that state for a few milliseconds at most.
SAMPLES: Final = 10
SAMPLE_INTERVAL_S: Final = 0.02


def stalled_disks(
    addresses: Iterable[Address], *, proc: Path = Path("/proc"), sleep: Callable[[float], None] = time.sleep
) -> list[Problem]:
    """One problem for each node that listens at one of the `addresses` on this machine, and waits for its disk."""
    ports = sorted({address.port for address in addresses if _is_local(address.host)})
    owners = dict.fromkeys(owner_of(port, proc=proc) for port in ports)
    return [_problem(owner) for owner in owners if owner is not None and owner.data and _keeps_waiting(owner, proc, sleep)]


def _is_local(host: str) -> bool:
    return is_loopback(host) or host == socket.gethostname() or host in machine_addresses()


def _keeps_waiting(owner: PortOwner, proc: Path, sleep: Callable[[float], None]) -> bool:
    for _ in range(SAMPLES):
        try:
            status = (proc / str(owner.process_id) / "stat").read_text(encoding="utf-8", errors="replace")
        except OSError:
            return False
        # The state follows the command's name, which is in parentheses.
        if not status.rpartition(") ")[2].startswith("D"):
            return False
        sleep(SAMPLE_INTERVAL_S)
    return True


def _problem(owner: PortOwner) -> Problem:
    detail = f"Process {owner.process_id} is waiting for it, and serves no requests meanwhile. Check the disk and the kernel's log."
    return Problem(Level.FAILING, f"The disk of {' or '.join(owner.data)} has stalled", detail, WAIT_LONGER)
