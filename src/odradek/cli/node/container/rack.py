"""The Helm chart's init container: writes a label of the pod's Kubernetes node to a file, from which the broker reads `broker.rack`.

A missing label is an error, because a broker without a rack would let all replicas of a partition share one zone.
"""

from __future__ import annotations

import argparse
import json
import os
import ssl
import sys
from http import HTTPStatus
from http.client import HTTPException
from pathlib import Path
from typing import Final

from odradek.net.http_client import HttpClient

TIMEOUT_S: Final = 30.0


def node_labels(node: str, host: str, port: int, credentials: Path) -> dict[str, str]:
    """`credentials` has a service account's `token` and the API server's `ca.crt`. Raises OSError or HTTPException."""
    # The default context rejects certificates without key identifiers, which older clusters have.
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(credentials / "ca.crt")
    headers = {"Authorization": f"Bearer {(credentials / 'token').read_text().strip()}"}
    response = HttpClient(host, port, is_tls=True, timeout_s=TIMEOUT_S, tls=tls).request("GET", f"/api/v1/nodes/{node}", None, headers)
    if response.status != HTTPStatus.OK:
        raise HTTPException(f"status {response.status}")
    return dict(json.loads(response.body)["metadata"].get("labels", {}))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--node", required=True)
    parser.add_argument("--label", required=True)
    parser.add_argument("--credentials", required=True, type=Path)
    parser.add_argument("--output", required=True, type=Path)
    options = parser.parse_args()
    host, port = os.environ["KUBERNETES_SERVICE_HOST"], int(os.environ["KUBERNETES_SERVICE_PORT"])
    try:
        labels = node_labels(options.node, host, port, options.credentials)
    except (OSError, HTTPException) as error:
        sys.exit(f"cannot read the Kubernetes node {options.node}: {error}; the pod must reach the API server and be allowed to get nodes")
    if not labels.get(options.label):
        sys.exit(f"the Kubernetes node {options.node} has no label {options.label}; add it, or change rack.topologyKey")
    options.output.write_text(labels[options.label])


if __name__ == "__main__":
    main()
