"""Gives a local Python process a pod's network on loopback, so that a rendered command runs with its own names and ports.

POD_ADDRESS replaces the wildcard address. The JSON file POD_HOSTS has the addresses of each DNS name, and no other name resolves.
"""

import json
import os
import socket

_getaddrinfo, _bind = socket.getaddrinfo, socket.socket.bind


def getaddrinfo(host, *arguments, **options):
    name = host.decode() if isinstance(host, bytes) else host
    if not name or name in ("localhost", "0.0.0.0") or name.startswith("127."):
        return _getaddrinfo(host, *arguments, **options)
    with open(os.environ["POD_HOSTS"]) as file:
        addresses = json.load(file).get(name)
    if not addresses:
        raise socket.gaierror(socket.EAI_NONAME, f"{name} is not a name in the cluster")
    return [found for address in addresses for found in _getaddrinfo(address, *arguments, **options)]


def bind(self, address):
    is_wildcard = isinstance(address, tuple) and address[0] in ("", "0.0.0.0", "::")
    _bind(self, (os.environ["POD_ADDRESS"], address[1]) if is_wildcard else address)


socket.getaddrinfo, socket.socket.bind, socket.has_ipv6 = getaddrinfo, bind, False
