"""Four hosts on one bridge, and the faults of the network between them.

Everything is inside the namespaces that `enter_isolated_network` creates. They end with this process, however it ends. The process itself
is on the bridge, where it serves DNS and observes the cluster. No packet filter applies to it, unless a host has lost power.
"""

import os
import shutil
import subprocess
from pathlib import Path

from tests.system.hosts.delay_line import DelayLine
from tests.system.hosts.name_server import NameServer
from tests.system.hosts.nat import forward_ports, public_address
from tests.system.integration import isolated_network
from tests.system.integration.isolated_network import BRIDGE, SUBNET, Cable

NODES = (1, 2, 3)
BROKER_PORT = 9092
CLIENTS = 4
HOSTS = (*NODES, CLIENTS)
OBSERVER_ADDRESS = f"{SUBNET}.100"
# A host that moves gets an address from this number on.
FIRST_SPARE_NUMBER = 11

EMPTY_RULES = """
add table inet faults
flush table inet faults
add chain inet faults input { type filter hook input priority 0; }
add chain inet faults output { type filter hook output priority 0; }
"""


def missing_reason():
    if shutil.which("nft") is None:
        return "nftables is not installed"
    return isolated_network.missing_reason()


def name_of(host):
    return f"kafka-{host}"


def private_name_of(host):
    return f"internal-{host}"


class Network:
    """With `has_nat`, the nodes' names lead to forwarded addresses, which only the clients and the observer can use."""

    def __init__(self, directory, cables, *, has_nat=False):
        self.has_nat = has_nat
        # Only the first process of a new PID namespace has this id, so the mounts below cannot reach the machine's own files.
        assert os.getpid() == 1, "call enter_isolated_network first"
        self.cables = dict(zip(HOSTS, cables, strict=True))
        self._spare_number = FIRST_SPARE_NUMBER
        self._delay_line = None
        self.names = NameServer(OBSERVER_ADDRESS)
        for host in HOSTS:
            self._prepare(host)
        _use_own_resolver(directory)

    def command(self, host, words):
        return self.cables[host].command([str(word) for word in words])

    def drop(self, source, target):
        """Drop the packets of one direction. The sender gets no error."""
        self._filter(target, f"add rule inet faults input ip saddr {self.cables[source].address} drop")

    def partition(self, host, others):
        for other in others:
            self.drop(host, other)
            self.drop(other, host)

    def reject(self, source, target, match="meta l4proto tcp", response="tcp reset"):
        rule = f"ip saddr {self.cables[source].address} {match} reject with {response}"
        self._filter(target, f"add rule inet faults input {rule}")

    def lose_packets(self, percent):
        rule = f"iifname eth0 ip saddr != {OBSERVER_ADDRESS} numgen random mod 100 < {percent} drop"
        for host in HOSTS:
            self._filter(host, f"add rule inet faults input {rule}")

    def delay(self, host, delay_s):
        """Delay the packets to and from a host."""
        self._delay_line = DelayLine(self.cables[host].near_end, BRIDGE, delay_s)

    def power_off(self, host):
        """Silence a host, so that not even the end of its processes is visible."""
        self._filter(host, "add rule inet faults input drop\nadd rule inet faults output drop")

    def power_on(self, host, *, moves):
        """Give a host a new kernel state, without its earlier sockets. If it moves, its old address stays silent."""
        if moves:
            self.cables[host] = Cable(self._spare_number)
            self._spare_number += 1
        else:
            self.cables[host].remove()
        self.cables[host].lay()
        self._prepare(host)

    def clear_filters(self):
        for host in HOSTS:
            self._filter(host, EMPTY_RULES)

    def heal(self):
        self.clear_filters()
        self.names.outage = None
        if self._delay_line is not None:
            self._delay_line.close()
            self._delay_line = None

    def _prepare(self, host):
        # Without this, one lost packet could be many segments.
        subprocess.run(self.command(host, ["ip", "link", "set", "eth0", "gso_max_segs", 1]), check=True)
        self._filter(host, EMPTY_RULES)
        self.names.addresses[name_of(host)] = self.cables[host].address
        if self.has_nat and host in NODES:
            self.names.addresses[private_name_of(host)] = self.cables[host].address
            self.names.addresses[name_of(host)] = public_address(self.cables[host])
        if self.has_nat:
            self.forward({BROKER_PORT: BROKER_PORT})

    def forward(self, ports):
        """Forward these public ports of every node to these of its own. The clients and the observer reach no other."""
        nodes = [self.cables[node] for node in NODES]
        forward_ports(nodes, ports, BRIDGE)
        forward_ports(nodes, ports, "eth0", self.cables[CLIENTS].command)

    def _filter(self, host, rules):
        subprocess.run(self.command(host, ["nft", "--file", "-"]), input=f"{rules}\n", text=True, check=True)


def _use_own_resolver(directory):
    files = {"hosts": "127.0.0.1 localhost", "nsswitch.conf": "hosts: files dns", "resolv.conf": f"nameserver {OBSERVER_ADDRESS}"}
    for name, text in files.items():
        (directory / name).write_text(f"{text}\n")
        subprocess.run(["mount", "--bind", directory / name, f"/etc/{name}"], check=True)
    # The C library would query the machine's cache daemon first.
    if Path("/run/nscd").is_dir():
        subprocess.run(["mount", "-t", "tmpfs", "none", "/run/nscd"], check=True)
