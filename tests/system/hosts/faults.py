"""The faults. Each one returns when it is time to heal the network."""

import asyncio
import signal
from collections.abc import Callable
from contextlib import suppress
from enum import Enum
from typing import NamedTuple

from tests.system.hosts.clusters import BROKER_PORT, CONTROLLER_PORT
from tests.system.hosts.name_server import Outage
from tests.system.hosts.network import CLIENTS, HOSTS, NODES, Network

# Longer than a failover and its target, and shorter than the request timeouts, so that healing does not hide a client that waits for one.
FAILOVER_S = 22
BRIEF_S = 12


class Expectation(Enum):
    # A broker is fenced, and Odradek's clients and services follow within the target.
    FAILOVER = "failover"
    # No broker is fenced, and no client abandons a connection or reports an error.
    NO_ALARM = "no alarm"
    # No broker is fenced. Writes may wait for the ISR until the network heals.
    NO_FENCING = "no fencing"
    # No broker is fenced, and Odradek's clients and services follow the moved leaderships within the target.
    HANDOVER = "handover"
    # Only safety and recovery are checked.
    RECOVERY = "recovery"


class Scene(NamedTuple):
    """`controller` is the node of the active controller. The seed orders the two others."""

    network: Network
    cluster: object
    controller: int
    follower: int
    other_follower: int


class Fault(NamedTuple):
    name: str
    inject: Callable
    expectation: Expectation

    @property
    def needs_disks(self):
        return self.expectation is Expectation.HANDOVER


FAULTS = {}


def fault(expectation):
    def register(inject):
        name = inject.__name__.replace("_", "-")
        FAULTS[name] = Fault(name, inject, expectation)
        return inject

    return register


def _others(host, hosts=HOSTS):
    return [other for other in hosts if other != host]


@fault(Expectation.NO_ALARM)
async def none(scene):
    await asyncio.sleep(5)


# Partitions


@fault(Expectation.FAILOVER)
async def isolated_broker(scene):
    scene.network.partition(scene.follower, _others(scene.follower))
    await asyncio.sleep(FAILOVER_S)


@fault(Expectation.FAILOVER)
async def isolated_controller(scene):
    scene.network.partition(scene.controller, _others(scene.controller))
    await asyncio.sleep(FAILOVER_S)


@fault(Expectation.RECOVERY)
async def broker_reachable_only_by_clients(scene):
    scene.network.partition(scene.follower, _others(scene.follower, NODES))
    await asyncio.sleep(FAILOVER_S)


@fault(Expectation.RECOVERY)
async def controller_receives_nothing(scene):
    for node in _others(scene.controller, NODES):
        scene.network.drop(node, scene.controller)
    await asyncio.sleep(FAILOVER_S)


@fault(Expectation.RECOVERY)
async def controller_cut_from_one_broker(scene):
    scene.network.partition(scene.controller, [scene.follower])
    await asyncio.sleep(FAILOVER_S)


@fault(Expectation.NO_FENCING)
async def one_way_between_brokers(scene):
    scene.network.drop(scene.follower, scene.other_follower)
    await asyncio.sleep(BRIEF_S)


@fault(Expectation.NO_FENCING)
async def clients_cut_from_one_broker(scene):
    scene.network.partition(CLIENTS, [scene.follower])
    await asyncio.sleep(BRIEF_S)


# Power loss


async def _lose_power(scene, node, *, moves):
    scene.network.power_off(node)
    scene.cluster.process(node).kill()
    scene.cluster.process(node).wait()
    await asyncio.sleep(FAILOVER_S)
    scene.network.power_on(node, moves=moves)
    scene.cluster.start(node)


@fault(Expectation.FAILOVER)
async def host_vanishes(scene):
    await _lose_power(scene, scene.follower, moves=False)


@fault(Expectation.FAILOVER)
async def controller_returns_at_new_address(scene):
    await _lose_power(scene, scene.controller, moves=True)


# Disks


def _fill(path):
    with suppress(OSError), path.open("wb", buffering=0) as file:
        while True:
            file.write(bytes(1 << 20))


async def _fill_disk(scene, node):
    path = scene.cluster.disks[node] / "another-program.log"
    await asyncio.to_thread(_fill, path)
    await asyncio.sleep(BRIEF_S)
    path.unlink()


@fault(Expectation.HANDOVER)
async def full_disk(scene):
    await _fill_disk(scene, scene.follower)


@fault(Expectation.HANDOVER)
async def full_disk_of_controller(scene):
    await _fill_disk(scene, scene.controller)


# Loss and delay


@fault(Expectation.NO_ALARM)
async def loss_of_5_percent(scene):
    scene.network.lose_packets(5)
    await asyncio.sleep(FAILOVER_S)


@fault(Expectation.RECOVERY)
async def loss_of_20_percent(scene):
    scene.network.lose_packets(20)
    await asyncio.sleep(BRIEF_S)


@fault(Expectation.NO_ALARM)
async def delay_of_150_ms(scene):
    scene.network.delay(scene.controller, 0.15)
    await asyncio.sleep(BRIEF_S)


@fault(Expectation.NO_FENCING)
async def reconnecting_over_a_slow_link(scene):
    """Setting up TLS and SASL then takes longer than a request between controllers may."""
    scene.network.delay(scene.follower, 0.3)
    scene.network.reject(scene.follower, scene.controller)
    await asyncio.sleep(1.5)
    scene.network.clear_filters()
    await asyncio.sleep(FAILOVER_S)


@fault(Expectation.NO_ALARM)
async def slow_broker(scene):
    process = scene.cluster.process(scene.follower)
    for _ in range(4):
        process.send_signal(signal.SIGSTOP)
        await asyncio.sleep(2.5)
        process.send_signal(signal.SIGCONT)
        await asyncio.sleep(1)


# Firewalls


@fault(Expectation.NO_FENCING)
async def broker_port_rejects_controller(scene):
    scene.network.reject(scene.controller, scene.follower, f"tcp dport {BROKER_PORT}")
    await asyncio.sleep(BRIEF_S)


@fault(Expectation.NO_FENCING)
async def both_ports_reject_controller(scene):
    scene.network.reject(scene.controller, scene.follower, f"tcp dport {{ {BROKER_PORT}, {CONTROLLER_PORT} }}")
    await asyncio.sleep(BRIEF_S)


@fault(Expectation.RECOVERY)
async def controller_and_broker_reject_each_other(scene):
    scene.network.reject(scene.controller, scene.follower, response="icmp port-unreachable")
    scene.network.reject(scene.follower, scene.controller, response="icmp port-unreachable")
    await asyncio.sleep(BRIEF_S)


@fault(Expectation.NO_FENCING)
async def brokers_reject_each_other(scene):
    scene.network.reject(scene.follower, scene.other_follower)
    scene.network.reject(scene.other_follower, scene.follower)
    await asyncio.sleep(BRIEF_S)


# DNS


@fault(Expectation.NO_FENCING)
async def dns_fails_and_connections_reset(scene):
    scene.network.names.outage = Outage.FAILING
    for host in _others(scene.follower):
        scene.network.reject(scene.follower, host, "tcp flags & (syn | rst) == 0 numgen random mod 100 < 5")
    await asyncio.sleep(BRIEF_S)


@fault(Expectation.FAILOVER)
async def dns_silent_during_failover(scene):
    scene.network.names.outage = Outage.SILENT
    await isolated_controller(scene)
