"""Follows docs/three-machines.md on three network namespaces: `python -m tests.docs.three_machines FORM DIRECTORY`.

Each machine's files are under DIRECTORY/MACHINE. `systemctl` is replaced by running the unit's command, and `scp` by a local copy.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

from tests.support.polling import wait_until
from tests.support.shell_line import run_line
from tests.system.integration.isolated_network import BRIDGE, cables, enter_isolated_network

DOCS = Path(__file__).resolve().parents[2] / "docs"
PAGE = "".join((folder / "three-machines.md").read_text(encoding="utf-8") for folder in (DOCS, DOCS / "reference"))
NAT_PAGE = (DOCS / "nat.md").read_text(encoding="utf-8")
ODRADEK = [sys.executable, "-m", "odradek"]
MACHINES = ("kafka-1", "kafka-2", "kafka-3")
STATE = "/var/lib/odradek"
PASSWORD = b"a long secret\n"


class Machines:
    """With the form `dns`, the caller provides name resolution. With `keeps_logs`, each node logs to MACHINE.log.

    With `is_behind_nat`, the page's names are the public ones, and the machines get the options of docs/nat.md.
    """

    def __init__(self, form, root, cables, *, keeps_logs=False, is_behind_nat=False):
        self.is_behind_nat = is_behind_nat
        self.root = root
        self.keeps_logs = keeps_logs
        self.cables = dict(zip(MACHINES, cables, strict=True))
        self.hosts = {machine: machine for machine in MACHINES}
        self.options = {}
        self.nodes = {}
        names = ["127.0.0.1 localhost"]
        if form == "ipv6":
            run("ip", "address", "add", "fd00::100/64", "dev", BRIDGE, "nodad")
        for machine, cable in self.cables.items():
            (root / machine).mkdir()
            if form == "ipv6":
                self.hosts[machine] = f"fd00::{cable.number}"
                run(*cable.command(["ip", "address", "add", f"{self.hosts[machine]}/64", "dev", "eth0", "nodad"]))
            elif form == "ipv4":
                self.hosts[machine] = cable.address
            else:
                names.append(f"{cable.address} {machine}")
        if form == "dns":
            return
        # This program has its own mount namespace.
        for name, text in (("hosts", "\n".join(names)), ("nsswitch.conf", "hosts: files")):
            (root / name).write_text(f"{text}\n")
            run("mount", "--bind", root / name, f"/etc/{name}")

    def localized(self, machine, line):
        for name, host in self.hosts.items():
            line = line.replace(f"{name}:9092", f"[{host}]:9092" if ":" in host else f"{host}:9092")
        return line.replace(STATE, str(self.root / machine))

    def start(self, machine, words):
        with (self.root / f"{machine}.out").open("w") as output, (self.root / f"{machine}.log").open("a") as log:
            command = self.cables[machine].command([*ODRADEK, *words])
            self.nodes[machine] = subprocess.Popen(command, stdout=output, stderr=log if self.keeps_logs else None)

    def start_unit(self, machine):
        options = self.options[machine]
        if self.is_behind_nat:
            options = re.search(r"^    OPTIONS=(.*)", NAT_PAGE, re.MULTILINE)[1].replace("kafka-1.example.com", machine)
        command = re.search(r"ExecStart=\S+ (.*)", PAGE)[1].replace("$OPTIONS", options)
        self.start(machine, self.localized(machine, command).split())

    def ready_line(self, machine):
        output = self.root / f"{machine}.out"
        wait_until(lambda: output.read_text() or self.nodes[machine].poll() is not None, f"the start of {machine}")
        assert output.read_text().startswith(self.localized(machine, f"Odradek serves Kafka clients at {machine}:9092 "))

    def type(self, machine, line):
        """Perform a line of the page, and return its output."""
        os.environ["XDG_CONFIG_HOME"] = str(self.root / f"{machine}.config")
        words = shlex.split(line)
        if words[0] == "scp":
            source, _, path = words[1].partition(":")
            if path.endswith(".secret"):
                self.wait_for_secret(Path(self.localized(source, path)))
            shutil.copy(self.localized(source, path), self.localized(machine, words[2]))
        elif words[-1] == "/etc/default/odradek":
            self.options[machine] = words[1].removeprefix("OPTIONS=")
        elif words[0] == "systemctl":
            self.start_unit(machine)
        elif "status" in words:
            for started in MACHINES:
                self.ready_line(started)
            self.wait_for_three_voters(self.localized(machine, line))
        elif words[0] == "echo":
            return succeed(line.partition("| ")[2], f"{words[1]}\n".encode())
        elif words[0] != "chown":
            prompts = " user create " in line or " context add alice " in line
            return succeed(self.localized(machine, f"{line} --password-stdin" if prompts else line), PASSWORD)
        return ""

    def wait_for_secret(self, path):
        wait_until(lambda: path.exists() and "END CERTIFICATE" in path.read_text(), "the cluster's secret")

    def wait_for_three_voters(self, status_line):
        def is_complete():
            status = json.loads(succeed(f"{status_line} -o json"))
            return [(node["state"], node["roles"]) for node in status["nodes"]] == [("serves", ["broker", "controller"])] * 3

        wait_until(is_complete, "three voters")


def run(*command):
    subprocess.run(command, check=True)


def succeed(line, given=b""):
    ran = run_line(line, given)
    assert ran.code == 0, (line, ran.err)
    return ran.out


def follow_page(machines, *, restarts):
    for machine, line in re.findall(r"^    ([\w-]+)# (.*)$", PAGE, re.MULTILINE):
        if " produce " in line:
            # Each broker applies the new user and ACLs at its own pace.
            for broker in MACHINES:
                listing = machines.localized(broker, f"odradek topic list --context alice -b {broker}:9092")
                wait_until(lambda listing=listing: "orders" in run_line(listing).out, f"alice's ACLs on {broker}")
        output = machines.type(machine, line)
    assert output == "hello\n"
    if not restarts:
        return
    # After a power loss, the joined nodes return without the node that they joined, and one without its copy of the secret.
    for node in machines.nodes.values():
        node.kill()
        node.wait()
    (machines.root / "kafka-3" / "cluster.secret").unlink()
    for machine in MACHINES[1:]:
        machines.start_unit(machine)
    for machine in MACHINES[1:]:
        machines.ready_line(machine)
    assert "orders" in succeed("odradek topic list")


def start_from_properties(machines):
    template = re.search(r"```properties\n(.*?)```", PAGE, re.DOTALL)[1]
    cluster_id = succeed("odradek storage random-uuid").strip()
    for number, machine in enumerate(MACHINES, start=1):
        succeed(f"odradek certificate create {machine} --host {machine}")
        text = template.replace("node.id=1", f"node.id={number}").replace("://kafka-1", f"://{machine}")
        text = text.replace("/etc/odradek/node.pem", f"certificates/{machine}.pem")
        text = text.replace("/etc/odradek/ca.pem", "certificates/certificate.pem")
        file = Path(f"{machine}.properties")
        file.write_text(machines.localized(machine, text))
        for line in re.findall(r"^    (odradek (?:storage format|start --check) .*)$", PAGE, re.MULTILINE):
            succeed(line.replace("CLUSTER_ID", cluster_id).replace("server.properties", file.name))
        machines.start(machine, ["start", file.name])
    for machine in MACHINES:
        machines.ready_line(machine)
    os.environ["XDG_CONFIG_HOME"] = str(machines.root / "client.config")
    succeed("odradek context add admin -b kafka-1:9092 --user admin --password-stdin --tls-ca certificates/certificate.pem", b"SECRET\n")
    machines.wait_for_three_voters("odradek cluster status")
    succeed("odradek topic create orders")
    succeed("odradek produce orders", b"hello\n")
    assert succeed("odradek consume orders -n 1") == "hello\n"


def main(form, directory):
    # The nodes end with this program, which is the first process of its namespace.
    enter_isolated_network()
    os.chdir(directory)
    machines = Machines(form, Path(directory), cables(3))
    if form == "properties":
        start_from_properties(machines)
    else:
        follow_page(machines, restarts=form == "name")


if __name__ == "__main__":
    main(*sys.argv[1:])
