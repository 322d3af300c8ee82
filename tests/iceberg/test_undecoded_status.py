"""`odradek status` warns of a keyed Iceberg table whose Avro values the node cannot decode."""

from tests.iceberg.test_undecoded_values import AVRO, LOGGED
from tests.support.polling import wait_until
from tests.support.regions import Region
from tests.support.shell_line import run_line


def test_status_warns_until_the_table_is_disabled(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))

    def status():
        return run_line("odradek status -o json --timeout 30s --context east")

    with Region(tmp_path, "east") as east:
        east.start("--set", f"odradek.iceberg.warehouse={tmp_path}/tables", "--set", "odradek.iceberg.commit.interval.ms=1000")
        east.run("topic", "create", "orders", "--set", "odradek.iceberg.enable=true", "--set", "odradek.iceberg.mode=keyed")
        assert run_line("odradek produce orders --format raw-lines --context east", AVRO + b"\n").code == 0

        ran = wait_until(status, "the warning", accept=lambda ran: "odradek.iceberg.registry" in ran.out)

        assert (ran.code, LOGGED in east.process.output()) == (0, True)
        east.run("topic", "alter", "orders", "--set", "odradek.iceberg.enable=false", "--yes")
        wait_until(status, "no warning", accept=lambda ran: "odradek.iceberg.registry" not in ran.out)
