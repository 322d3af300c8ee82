"""Runs three nodes on separate network hosts under faults, and checks the records and the pauses. It needs root, iproute2 and nftables.

A fourth host runs the clients and services, at about 12 records per second and writer, while a seed orders faults of the network, power,
disks and DNS. The run fails on a lost, duplicated or reordered record, a false alarm, or a pause of more than 3 s after the fencing.
`make hosts NAT=1` puts the nodes behind NAT without hairpinning.
"""

import argparse
import asyncio
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.system.hosts.clusters import KafkaCluster, OdradekCluster
from tests.system.hosts.faults import FAULTS
from tests.system.hosts.network import HOSTS, Network, missing_reason
from tests.system.hosts.run import LOADS, Run
from tests.system.integration.isolated_network import cables, enter_isolated_network


def parse_arguments():
    parser = argparse.ArgumentParser(prog="python -m tests.system.hosts", description=__doc__)
    parser.add_argument("faults", nargs="*", metavar="FAULT", help=f"default: all, in the seed's order: {', '.join(FAULTS)}")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="chooses the order of the faults and their brokers")
    parser.add_argument("--against", choices=["odradek", "kafka"], default="odradek")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a setting of Apache Kafka's nodes")
    parser.add_argument("--without", action="append", default=[], choices=["librdkafka", "services"], help="omit this load")
    parser.add_argument("--nat", action="store_true", help="put the nodes behind NAT, with only their client ports forwarded")
    parser.add_argument("--loaded", action="store_true", help="report long pauses and false alarms without failing")
    parser.add_argument("--keep", action="store_true", help="keep the logs of a clean run too")
    arguments = parser.parse_args()
    for name in arguments.faults:
        if name not in FAULTS:
            parser.error(f"there is no fault {name}")
        if FAULTS[name].needs_disks and arguments.against == "kafka":
            parser.error(f"{name} would stop Apache Kafka's node, so it runs only against Odradek")
    if arguments.set and arguments.against != "kafka":
        parser.error("--set needs --against kafka")
    if arguments.nat and arguments.against == "kafka":
        parser.error("--nat runs only against Odradek")
    return arguments


def main():
    arguments = parse_arguments()
    if reason := missing_reason():
        sys.exit(f"error: {reason}")
    enter_isolated_network()
    # The first process of a namespace ignores the signals that it has no handler for.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    directory = Path(tempfile.mkdtemp(prefix="odradek-hosts-"))
    print(f"seed {arguments.seed}; the logs are in {directory}", flush=True)
    os.environ["PYTHONPATH"] = os.pathsep.join([str(Path.cwd() / "src"), str(Path.cwd())])
    os.chdir(directory)

    network = Network(directory, cables(len(HOSTS)), has_nat=arguments.nat)
    rng = random.Random(arguments.seed)
    faults = [FAULTS[name] for name in arguments.faults or rng.sample(list(FAULTS), len(FAULTS))]
    if arguments.against == "kafka":
        faults = [fault for fault in faults if not fault.needs_disks]
        cluster = KafkaCluster(network, directory, dict(setting.split("=", 1) for setting in arguments.set))
    else:
        cluster = OdradekCluster(network, directory, has_disks=any(fault.needs_disks for fault in faults))
    run = Run(network, cluster, [name for name in LOADS if name not in arguments.without], rng)
    asyncio.run(run.perform(faults))

    for line in [*run.known_limits, *run.misses, *run.violations]:
        print(line)
    print(f"{len(faults)} faults, {run.stored_count} records, {len(run.violations)} violations, {len(run.misses)} missed targets")
    if run.violations or (run.misses and not arguments.loaded):
        sys.exit(1)
    if not arguments.keep:
        run.kill_processes()
        for path in cluster.disks.values():
            subprocess.run(["umount", "--lazy", path], check=True)
        shutil.rmtree(directory)


if __name__ == "__main__":
    main()
