"""Runs the chart's pods as local processes, with their init containers, commands, environment, volumes and probes.

Only paths change: each pod has a directory for /etc and /var. It also has its own loopback address, so DNS names and ports stay as
rendered (pod_network/sitecustomize.py). Nothing restarts a process, so a crash fails the test.
"""

import base64
import json
import os
import re
import signal
import ssl
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import httpx

from odradek.cli.main import main
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.system.deployment.chart import COMPONENT, SERVICES, data_of, environment_of, expanded, of_kind, pod_manifests, selects
from tests.system.deployment.containers import LOOPBACK

NAMESPACE = "data"
DOMAIN = f"{NAMESPACE}.svc.cluster.local"
TIMEOUT_S = 300


def secret(name, entries):
    return {"kind": "Secret", "metadata": {"name": name}, "data": {key: base64.b64encode(text.encode()) for key, text in entries.items()}}


def tls_secret(directory, *releases):
    """The Secret kafka-tls, with exactly the names that docs/deployment.md requires."""
    patterns = ["{}", "*.{}-nodes", "*.{}-services", *(f"{{}}-{one}" for one in SERVICES)]
    hosts = [f"--host={pattern.format(f'{release}-odradek')}.{DOMAIN}" for release in releases for pattern in patterns]
    assert main(["certificate", "create", "kafka", f"--dir={directory}", *hosts]) == 0
    key, marker, chain = (directory / "kafka.pem").read_text().partition("-----BEGIN CERTIFICATE")
    return secret("kafka-tls", {"tls.key": key, "tls.crt": marker + chain, "ca.crt": (directory / "certificate.pem").read_text()})


class LocalPod:
    def __init__(self, cluster, manifest, address):
        self.cluster, self.manifest, self.address = cluster, manifest, address
        self.spec, self.name = manifest["spec"], manifest["metadata"]["name"]
        self.root = cluster.directory / self.name
        (self.container,) = self.spec["containers"]
        self.process, self._pending = None, []

    @property
    def log(self):
        return (self.root / "log").read_text()

    def start(self):
        self._pending = [*self.spec.get("initContainers", ()), self.container]
        self._start_next()

    def is_ready(self):
        """Also starts the next container when an init container has ended. A Job's pod counts as ready when it has succeeded."""
        code, is_job = self.process.poll(), "restartPolicy" in self.spec
        assert code is None or (code == 0 and (self._pending or is_job)), f"{self.name} exited with {code}:\n{self.log}"
        if self._pending:
            if code == 0:
                self._start_next()
            return False
        return code == 0 if is_job else all(self.probe(kind) == 200 for kind in ("startup", "liveness", "readiness"))

    def probe(self, kind):
        """The kubelet calls the pod's address, sends no credentials and verifies no certificate."""
        probe = self.container[f"{kind}Probe"]["httpGet"]
        (port,) = [one["containerPort"] for one in self.container["ports"] if one["name"] == probe["port"]]
        with suppress(httpx.TransportError):
            return httpx.get(f"{probe['scheme']}://{self.address}:{port}{probe['path']}", verify=False, trust_env=False).status_code

    def client(self, login=None):
        """An HTTP client that reaches this pod by the name of its Service, and verifies the certificate of `tls_secret`."""
        host, port = f"{self.name.rpartition('-')[0]}.{DOMAIN}", self.container["ports"][0]["containerPort"]
        scheme = self.container["readinessProbe"]["httpGet"]["scheme"].lower()
        return httpx.Client(
            base_url=f"{scheme}://{self.address}:{port}",
            headers={"Host": f"{host}:{port}"},
            event_hooks={"request": [lambda request: request.extensions.update(sni_hostname=host)]},
            verify=scheme == "https" and ssl.create_default_context(cafile=self.cluster.directory / "certificate.pem"),
            auth=login,
            trust_env=False,
            timeout=TIMEOUT_S,
        )

    def call(self, route, body=None, login=None):
        with self.client(login) as client:
            return client.request(*route.split(), json=body)

    def execute(self, *words):
        """As `kubectl exec` does."""
        environment = self._environment(self.container)
        return subprocess.run(words, env=environment, capture_output=True, text=True, check=False, timeout=TIMEOUT_S)

    def stop(self):
        self.process.terminate()
        assert self.process.wait(self.spec["terminationGracePeriodSeconds"]) == 0, self.log

    def kill(self):
        if self.process is not None and self.process.returncode is None:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()

    def _start_next(self):
        container = self._pending.pop(0)
        volumes = {one["name"]: one for one in self.spec["volumes"]}
        for mount in container["volumeMounts"]:
            self._mount(volumes[mount["name"]], self.root / mount["mountPath"].lstrip("/"))
        environment = self._environment(container)
        words = [expanded(self._localized(word), environment) for word in container["command"] + container.get("args", [])]
        with (self.root / "log").open("a") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            self.process = subprocess.Popen(words, env=environment, cwd=environment["HOME"], start_new_session=True, **streams)

    def _localized(self, text):
        return re.sub(r"(?<![\w/])/(etc|var)\b", rf"{self.root}/\1", text)

    def _environment(self, container):
        own = {"HOME": "/var/lib/odradek"} | environment_of(container, self.manifest, self.cluster.objects)
        return self.cluster.environment | {"POD_ADDRESS": self.address} | {name: self._localized(text) for name, text in own.items()}

    def _mount(self, volume, path):
        path.mkdir(parents=True, exist_ok=True)
        for name, text in self._files(volume).items():
            (path / "..data").mkdir(exist_ok=True)
            (path / "..data" / name).write_text(text)
            if not (path / name).exists():
                (path / name).symlink_to(f"..data/{name}")

    def _files(self, volume):
        match volume:
            case {"projected": {"sources": sources}}:
                return {name: text for source in sources for name, text in self._files(source).items()}
            case {"serviceAccountToken": {"path": path}}:
                return {path: self.cluster.api.token(NAMESPACE, self.spec["serviceAccountName"])}
            case {"configMap": {"name": "kube-root-ca.crt"}}:
                return {"ca.crt": self.cluster.api.ca.read_text()}
            case {"configMap": source}:
                data = {key: self._localized(text) for key, text in data_of(self.cluster.objects, "ConfigMap", source["name"]).items()}
            case {"secret": source}:
                data = data_of(self.cluster.objects, "Secret", source["secretName"])
            case _:
                return {}
        return {one["path"]: data[one["key"]] for one in source["items"]} if "items" in source else data


class LocalCluster:
    """`environment` lets any Python process resolve the cluster's names."""

    def __init__(self, objects, directory, api=None):
        self.objects, self.directory, self.api = objects, directory, api
        # A reserved port makes the subnet unique among concurrent tests.
        subnet = "127.{}.{}".format(*divmod(free_port(), 256))
        self.pods = [LocalPod(self, one, f"{subnet}.{number}") for number, one in enumerate(pod_manifests(objects), 1)]
        self.environment = {
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            "PYTHONPATH": os.pathsep.join([str(Path(__file__).with_name("pod_network")), *sys.path]),
            "POD_HOSTS": str(directory / "hosts.json"),
            "POD_ADDRESS": LOOPBACK,
            **({"KUBERNETES_SERVICE_HOST": LOOPBACK, "KUBERNETES_SERVICE_PORT": str(api.port)} if api else {}),
        }
        self.hosts = {}
        for service in of_kind(objects, "Service"):
            name, selected = service["metadata"]["name"], [one for one in self.pods if selects(service["spec"]["selector"], one.manifest)]
            self.hosts[f"{name}.{DOMAIN}"] = [one.address for one in selected]
            self.hosts |= {f"{one.name}.{name}.{DOMAIN}": [one.address] for one in selected if one.spec.get("subdomain") == name}
        (directory / "hosts.json").write_text(json.dumps(self.hosts))

    def __enter__(self):
        # Without the replacement, the pods would listen on every interface.
        check = "import socket; assert socket.socket.bind.__module__ == 'sitecustomize'"
        subprocess.run(["python", "-c", check], env=self.environment, check=True)
        return self

    def __exit__(self, *_):
        for pod in self.pods:
            pod.kill()

    def of(self, *components):
        return [one for one in self.pods if one.name.startswith("shop-") and one.manifest["metadata"]["labels"][COMPONENT] in components]

    def start(self, pods):
        """Start the pods together, and wait until they are ready."""
        waiting = list(pods)
        for pod in waiting:
            pod.start()

        def unready():
            waiting[:] = [one for one in waiting if not one.is_ready()]
            return {one.name: one.log[-500:] for one in waiting}

        wait_until(unready, "ready pods", accept=lambda found: not found, timeout_s=TIMEOUT_S)
