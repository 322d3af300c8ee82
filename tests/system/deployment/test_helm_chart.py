"""The Helm chart passes `helm lint`, and its commands and environment run a real cluster."""

import ssl

import pytest

from odradek.client.errors import ClientError
from tests.support.certificates import Authority
from tests.support.polling import wait_until
from tests.system.deployment.chart import CHART, environment_of, helm, needs_helm, of_kind, pod_manifests, render
from tests.system.deployment.containers import Container, launched, move_to_loopback, read, write

EVERYTHING = "brokers=1,tls.existingSecret=tls,external.enabled=true,external.domain=example.com,metrics.enabled=true"

pytestmark = needs_helm


def pods(objects):
    """Yield each pod's name, command and environment."""
    for pod in pod_manifests(objects):
        (container,) = pod["spec"]["containers"]
        yield pod["metadata"]["name"], container["command"], environment_of(container, pod, objects)


@pytest.mark.parametrize(
    "values", ["controllers=3", "controllers=1,auth.enabled=false", f"{EVERYTHING},sql.enabled=true,console.enabled=true"]
)
def test_chart_passes_lint(values):
    result = helm("lint", "--strict", "--kube-version", "1.31.0", CHART, "--set", values)
    assert result.returncode == 0, result.stdout


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ("controllers=2", "1, 3 or 5"),
        ("external.enabled=true", "requires auth.enabled"),
        (f"{EVERYTHING},external.serviceType=NodePort", "cannot be NodePort"),
    ],
)
def test_unsafe_values_are_rejected(values, message):
    assert message in helm("template", CHART, "--kube-version", "1.31.0", "--set", values).stderr


def test_pod_security_context_can_leave_the_user_to_the_platform():
    (pool,) = of_kind(render("--set", "podSecurityContext.runAsNonRoot=true"), "StatefulSet")
    assert pool["spec"]["template"]["spec"]["securityContext"] == {"runAsNonRoot": True}


@pytest.mark.parametrize("is_moved", [True, False])
def test_operator_can_confirm_that_the_volumes_were_moved(is_moved):
    (pool,) = of_kind(render("--set", f"moved={str(is_moved).lower()}"), "StatefulSet")
    (container,) = pool["spec"]["template"]["spec"]["containers"]
    assert ("--moved" in container["command"]) is is_moved


def test_resizing_the_quorum_changes_an_immutable_field():
    one, three = (of_kind(render("--set", f"controllers={count}"), "StatefulSet")[0]["spec"] for count in (1, 3))
    assert one["volumeClaimTemplates"] != three["volumeClaimTemplates"]


def test_voters_and_advertised_listeners_are_the_dns_names_of_the_pods(tmp_path):
    (tmp_path / "values.yaml").write_text(
        "config: {log.segment.bytes: 1000000000, min.insync.replicas: 1, log.cleaner.min.cleanable.ratio: 0.1}"
    )
    objects = render("--set", EVERYTHING, "-f", tmp_path / "values.yaml")
    (headless,) = [one["metadata"]["name"] for one in of_kind(objects, "Service") if one["spec"].get("clusterIP") == "None"]
    assert {one["spec"]["serviceName"] for one in of_kind(objects, "StatefulSet")} == {headless}
    found = {name: environment for name, _, environment in pods(objects)}
    hosts = {name: f"{name}.{headless}.data.svc.cluster.local" for name in found}
    voters = ",".join(f"{number}@{hosts[f'shop-odradek-{number}']}:9093" for number in range(3))
    for name, environment in found.items():
        assert environment["KAFKA_CONTROLLER_QUORUM_VOTERS"] == voters
        assert environment["KAFKA_ADVERTISED_LISTENERS"].startswith(f"INTERNAL://{hosts[name]}:9092,")
        assert environment["KAFKA_LOG_SEGMENT_BYTES"] == "1000000000"
        assert (environment["KAFKA_MIN_INSYNC_REPLICAS"], environment["KAFKA_LOG_CLEANER_MIN_CLEANABLE_RATIO"]) == ("1", "0.1")
    assert [one["KAFKA_NODE_ID"] for one in found.values()] == ["100", "0", "1", "2"]
    assert {one["spec"]["selector"].get("statefulset.kubernetes.io/pod-name") for one in of_kind(objects, "Service")} == {None, *found}


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["SASL_PLAINTEXT", "SASL_SSL"])
def test_rendered_pods_form_a_cluster_that_survives_a_rolling_restart(protocol, tmp_path):
    objects = render(*(["--set", EVERYTHING, "--set", "metrics.enabled=false"] if protocol == "SASL_SSL" else []))
    authority = Authority()
    key, marker, chain = authority.issue().pem().partition("-----BEGIN CERTIFICATE")
    (tmp_path / "tls.key").write_text(key)
    (tmp_path / "tls.crt").write_text(marker + chain)
    trusted = authority.write(tmp_path / "ca.crt")
    nodes = [
        Container(tmp_path / name, {key: value.replace("/etc/kafka/secrets", str(tmp_path)) for key, value in environment.items()}, command)
        for name, command, environment in pods(objects)
    ]
    move_to_loopback(nodes)
    bootstrap = ",".join(one.address("EXTERNAL" if protocol == "SASL_SSL" else "INTERNAL") for one in nodes)
    password = nodes[0].environment["ADMIN_PASSWORD"]
    admin = {"security.protocol": protocol, "sasl.mechanism": "PLAIN", "sasl.username": "admin", "sasl.password": password}
    if protocol == "SASL_SSL":
        admin["ssl.truststore.location"] = trusted

    with launched(nodes):
        for one in nodes:
            one.wait_for()
        for number, one in enumerate(nodes):
            write(bootstrap, b"before %d" % number, admin)
            one.stop()
            write(bootstrap, b"during %d" % number, admin)
            one.launch()
            one.wait_for()
        expected = [b"%s %d" % (word, number) for number in range(len(nodes)) for word in (b"before", b"during")]
        assert read(bootstrap, len(expected), admin) == expected
        with pytest.raises(ClientError, match=r"(?i)authenticat"):
            write(bootstrap, b"rejected", admin | {"sasl.password": "${env:ADMIN_PASSWORD}", "max.block.ms": "3000"})
    assert all(password not in one.log for one in nodes)


def test_pod_with_a_combined_pem_serves_a_renewed_certificate_without_a_restart(tmp_path):
    ((name, command, environment),) = pods(render("--set", "controllers=1,tls.existingSecret=tls,tls.combinedPem=tls-combined.pem"))
    node = Container(
        tmp_path / name, {key: value.replace("/etc/kafka/secrets", str(tmp_path)) for key, value in environment.items()}, command
    )
    move_to_loopback([node])
    authority = Authority()
    authority.write(tmp_path / "ca.crt")
    (tmp_path / "tls-combined.pem").symlink_to("..data/tls-combined.pem")

    def renew(version):
        """The kubelet updates a Secret by replacing a link to its directory."""
        (tmp_path / version).mkdir()
        authority.issue().write(tmp_path / version / "tls-combined.pem")
        (tmp_path / "next").symlink_to(version)
        (tmp_path / "next").replace(tmp_path / "..data")

    def serves_the_secret():
        return ssl.get_server_certificate(tuple(node.address("INTERNAL").split(":"))) in (tmp_path / "tls-combined.pem").read_text()

    renew("first")
    with launched([node]):
        node.wait_for()
        assert serves_the_secret()
        renew("second")
        wait_until(serves_the_secret)


def test_pod_monitor_selects_the_metrics_port_of_every_pod():
    objects = render("--set", "brokers=1,metrics.enabled=true,metrics.podMonitor.enabled=true,podLabels.team=data")
    (monitor,) = of_kind(objects, "PodMonitor")
    templates = [one["spec"]["template"] for one in of_kind(objects, "StatefulSet")]

    assert [template["metadata"]["labels"]["team"] for template in templates] == ["data", "data"]
    for template in templates:
        assert monitor["spec"]["selector"]["matchLabels"].items() <= template["metadata"]["labels"].items()
        assert monitor["spec"]["podMetricsEndpoints"][0]["port"] in [port["name"] for port in template["spec"]["containers"][0]["ports"]]
