"""One-to-one NAT for the hosts of an isolated network.

The translation happens in the client's own namespace, so a public address never appears on a cable. The nodes have no route to those
addresses, as behind a gateway without hairpinning.
"""

import subprocess

PUBLIC_SUBNET = "10.99.1"


def public_address(cable):
    return f"{PUBLIC_SUBNET}.{cable.number}"


def forward_ports(nodes, ports, device, command=list):
    """Let a client reach `nodes` only at their public addresses. `ports` maps public ports to private ones.

    `command` runs a program on the client, whose network interface is `device`.
    """
    private_addresses = ", ".join(cable.address for cable in nodes)
    rules = [
        "add table ip gateway",
        "flush table ip gateway",
        "add chain ip gateway forwarding { type nat hook output priority -100; }",
        "add chain ip gateway filtering { type filter hook output priority 0; }",
        "add rule ip gateway filtering ct status dnat accept",
        f"add rule ip gateway filtering ip daddr {{ {private_addresses}, {PUBLIC_SUBNET}.0/24 }} meta l4proto tcp reject with tcp reset",
    ]
    for cable in nodes:
        for public_port, private_port in ports.items():
            match = f"ip daddr {public_address(cable)} tcp dport {public_port}"
            rules.append(f"add rule ip gateway forwarding {match} dnat to {cable.address}:{private_port}")
    subprocess.run(command(["nft", "--file", "-"]), input="\n".join(rules) + "\n", text=True, check=True)
    subprocess.run(command(["ip", "route", "replace", f"{PUBLIC_SUBNET}.0/24", "dev", device]), check=True)
