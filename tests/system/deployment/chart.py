"""Renders the Helm chart, and derives pods and their environment from its objects as Kubernetes does."""

import base64
import re
import shutil
import subprocess

import pytest
import yaml

from tests.system.deployment.containers import REPOSITORY

CHART = REPOSITORY / "deploy/helm/odradek"
PLATFORM = REPOSITORY / "deploy/helm/platform-values.yaml"
SERVICES = ("registry", "connect", "sql", "rest", "console", "mirror")
COMPONENT = "app.kubernetes.io/component"

needs_helm = pytest.mark.skipif(shutil.which("helm") is None, reason="helm is not installed")


def helm(*words):
    return subprocess.run(["helm", *map(str, words)], capture_output=True, text=True, check=False)


def objects_of(result):
    assert result.returncode == 0, result.stderr
    return list(filter(None, yaml.safe_load_all(result.stdout)))


def render(*words):
    return objects_of(helm("template", "shop", CHART, "--namespace", "data", "--kube-version", "1.31.0", *words))


def of_kind(objects, *kinds):
    return [one for one in objects if one["kind"] in kinds]


def selects(labels, pod):
    return labels.items() <= pod["metadata"]["labels"].items()


def pod_manifests(objects):
    """Yield the Pods that the controllers would create."""
    for workload in of_kind(objects, "StatefulSet", "Deployment", "Job"):
        spec = workload["spec"]
        first = spec.get("ordinals", {}).get("start", 0)
        for ordinal in range(first, first + spec.get("replicas", 1)):
            name = f"{workload['metadata']['name']}-{ordinal}"
            metadata, pod = spec["template"]["metadata"] | {"name": name}, dict(spec["template"]["spec"])
            if workload["kind"] == "StatefulSet":
                identity = {"apps.kubernetes.io/pod-index": str(ordinal), "statefulset.kubernetes.io/pod-name": name}
                claims = [one["metadata"]["name"] for one in spec.get("volumeClaimTemplates", ())]
                volumes = [{"name": one, "persistentVolumeClaim": {"claimName": f"{one}-{name}"}} for one in claims]
                metadata["labels"] = metadata["labels"] | identity
                pod |= {"hostname": name, "subdomain": spec["serviceName"], "volumes": pod["volumes"] + volumes}
            yield {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": pod}


def data_of(objects, kind, name):
    (data,) = [one["data"] for one in of_kind(objects, kind) if one["metadata"]["name"] == name]
    return {key: base64.b64decode(text).decode() for key, text in data.items()} if kind == "Secret" else data


def expanded(text, environment):
    return re.sub(r"\$\((\w+)\)", lambda found: environment[found[1]], text)


def environment_of(container, pod, objects):
    fields = {f"metadata.labels['{name}']": text for name, text in pod["metadata"]["labels"].items()}
    fields |= {"metadata.name": pod["metadata"]["name"], "spec.nodeName": pod["spec"].get("nodeName")}
    environment = {}
    for variable in container["env"]:
        match variable:
            case {"valueFrom": {"fieldRef": {"fieldPath": path}}}:
                value = fields[path]
            case {"valueFrom": {"secretKeyRef": reference}}:
                value = data_of(objects, "Secret", reference["name"])[reference["key"]]
            case _:
                value = expanded(variable["value"], environment)
        environment[variable["name"]] = value
    return environment
