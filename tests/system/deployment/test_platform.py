"""The whole platform starts from `odradek up --all`, and from the commands of its compose file."""

import re
import shutil
import ssl
import subprocess
import sys
import time

import httpx
import pytest
import yaml

from tests.support.odradek_node import free_port
from tests.support.polling import Deadline, wait_until
from tests.system.deployment.containers import LOOPBACK, REPOSITORY, START_S, Container, launched, move_to_loopback

PATHS = {"registry": "/subjects", "connect": "/connectors", "sql": "/info", "console": "/", "rest": "/topics"}
SERVICES = yaml.safe_load((REPOSITORY / "deploy/compose.platform.yaml").read_text())["services"]


def is_healthy(name, url):
    """Run a compose service's health check against the port of `url`."""
    words = [sys.executable, *SERVICES[name]["healthcheck"]["test"][2:-1], url.rpartition(":")[2]]
    return subprocess.run(words, check=False).returncode == 0


def printed_urls(container, count):
    deadline = Deadline(START_S)
    # A warning can have the URL of a dependency.
    while len(urls := re.findall(r"(?:schemas:|at) (https?://\S+)", re.sub(r".*\bWARN\b.*", "", container.log))) < count:
        assert container.process.poll() is None, container.log
        assert deadline.is_ahead, container.log
        time.sleep(0.1)
    return urls


@pytest.mark.skipif(shutil.which("docker-compose") is None, reason="docker-compose is not installed")
@pytest.mark.parametrize("name", ["compose.yaml", "compose.platform.yaml"])
def test_compose_file_is_valid(name):
    subprocess.run(["docker-compose", "-f", REPOSITORY / "deploy" / name, "config", "--quiet"], check=True)


@pytest.mark.slow
@pytest.mark.parametrize("name", PATHS)
def test_command_of_a_compose_service_serves(name, tmp_path):
    kafka = yaml.safe_load((REPOSITORY / "deploy/compose.yaml").read_text())["services"]["kafka"]
    node = Container(tmp_path / "kafka", {variable: str(value) for variable, value in kafka["environment"].items()})
    move_to_loopback([node])
    command = SERVICES[name]["command"]
    assert f"--port {SERVICES[name]['healthcheck']['test'][-1]} " in command
    command = command.replace("kafka:19092", node.address("INTERNAL")).replace("/var/lib/odradek", str(tmp_path))
    command = re.sub(rf"0\.0\.0\.0|(?<=host ){name}|(?<=name=){name}", LOOPBACK, re.sub(r"--port \d+", "--port 0", command))
    command = re.sub(r"http://\w+:\d+", lambda _: f"http://{LOOPBACK}:{free_port()}", command)
    server = Container(tmp_path / name, {}, command.split())
    with launched([node]):
        node.wait_for()
        with launched([server]):
            (url,) = printed_urls(server, 1)
            assert httpx.get(url + PATHS[name], follow_redirects=True, trust_env=False, timeout=START_S).status_code == 200
            wait_until(lambda: is_healthy(name, url))


def test_compose_health_check_fails_while_a_listening_service_has_no_broker(tmp_path):
    server = Container(tmp_path, {}, ["odradek", "rest", "--port=0", f"--bootstrap={LOOPBACK}:{free_port()}"])
    with launched([server]):
        (url,) = printed_urls(server, 1)
        wait_until(lambda: not is_healthy("rest", url))
        assert httpx.get(f"{url}/livez", trust_env=False, timeout=START_S).status_code == 200


@pytest.mark.parametrize("name", ["sql", "console"])
def test_up_secures_a_server_and_those_that_it_uses(name, tmp_path):
    ports = {one: free_port() for one in ("registry", "connect", name)}
    options = [f"--{one}-port={port}" for one, port in ports.items()]
    platform = Container(tmp_path, {}, ["odradek", "up", "--secure", "--port=0", f"--data={tmp_path / 'data'}", *options])
    with launched([platform]):
        urls = {int(url.rpartition(":")[2]): url for url in printed_urls(platform, len(ports))}
        trusted = ssl.create_default_context(cafile=tmp_path / "data.security/certificate.pem")
        assert urls[ports[name]].startswith("https://")
        with httpx.Client(verify=trusted, follow_redirects=True, trust_env=False, timeout=START_S) as client:
            assert {one: client.get(urls[port] + PATHS[one]).status_code for one, port in ports.items()} == dict.fromkeys(ports, 401)
        platform.stop()
