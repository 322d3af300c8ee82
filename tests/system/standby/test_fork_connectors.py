"""Connect in a cluster that `odradek cluster fork` has made."""

import json
import shutil

import pytest

from tests.support.polling import eventually
from tests.support.regions import Region
from tests.support.shell_line import output_of, run_line

TEXT = "org.apache.kafka.connect.storage.StringConverter"


@pytest.mark.timeout(600)
def test_copied_sink_writes_only_after_it_is_resumed(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    outbox = tmp_path / "outbox.txt"
    sink = {"connector.class": "file-sink", "topics": "emails", "file": str(outbox), "key.converter": TEXT, "value.converter": TEXT}
    (tmp_path / "mailer.json").write_text(json.dumps({"name": "mailer", "config": sink}))
    with Region(tmp_path, "original", services=("connect",)) as original, Region(tmp_path, "fork", services=("connect",)) as fork:

        def start(region):
            region.start()
            region.wait_until_active("connect")

        def send(region, text):
            assert run_line(f"odradek produce emails --context {region.name}", f"{text}\n".encode()).code == 0

        def state():
            return json.loads(fork.get("connect", "/connectors/mailer/status")[1]).get("connector", {}).get("state")

        start(original)
        send(original, "real")
        original.run("connect", "create", "mailer.json")
        eventually(lambda: outbox.exists() and outbox.read_text(), "real\n")
        original.process.stop()
        shutil.copytree(original.data, fork.data)
        output_of("cluster", "fork", "--data", "fork", "--yes")

        start(fork)
        send(fork, "rehearsal")
        eventually(state, "STOPPED")
        assert outbox.read_text() == "real\n"

        fork.run("connect", "resume", "mailer")
        eventually(outbox.read_text, "real\nrehearsal\n")
        fork.process.stop()
        start(fork)
        send(fork, "restarted")
        eventually(outbox.read_text, "real\nrehearsal\nrestarted\n")
