"""The command, the console and `apply` show what a CDC source costs: its topics' history, retained WAL and rejected statements."""

import json
import re
from contextlib import closing

import pytest

from odradek.cli.main import main
from tests.connect.cdc.repair.test_topic_repair import copies as copies
from tests.connect.cdc.repair.test_topic_repair import worker as worker
from tests.connect.cdc.test_cdc_recovery import only_postgres
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers
from tests.connect.cdc.test_cdc_recovery import shop as shop
from tests.console.harness import Session, console
from tests.support.polling import wait_until

pytestmark = [pytest.mark.timeout(240), only_postgres]


def test_compacting_an_existing_history_needs_a_confirmation(copies, worker, tmp_path, capsys):
    name, file = copies.shop.name, tmp_path / "connector.json"
    config = copies.config | {"name": name}

    def is_repairing():
        return worker(f"GET {copies.path}/config")[1]["topic.repair"] == "true"

    def run(*arguments):
        return main(["connect", *arguments, str(file), "--url", worker.url]), capsys.readouterr().err

    file.write_text(json.dumps(config))
    assert "compact" not in run("validate")[1]
    copies.start({"topic.repair": "false"})
    warning = f"will compact the existing history of {copies.topic()}. "
    assert warning in run("validate")[1]

    (tmp_path / "platform").mkdir()
    (tmp_path / "platform" / "cdc.yaml").write_text(
        json.dumps({"connectors": {name: {"config": copies.config | {"topic.repair": "true"}}}})
    )
    main(["apply", str(tmp_path / "platform"), "--dry-run", "-b", copies.bootstrap, "--connect", worker.url])
    assert f"cost: topic.repair=true {warning}" in capsys.readouterr().out

    code, printed = run("create")
    assert (code != 0, "add --yes" in printed, is_repairing()) == (True, True, False)
    with console(tmp_path, "-b", copies.bootstrap, "--connect", worker.url) as url:
        session = Session(f"{url}/c/local/")
        with closing(session.client):
            form = {f"set.{key}": value for key, value in config.items()} | {
                "name": name,
                "plugin": config["connector.class"],
                "exists": "1",
            }
            assert (warning in session.post("connect/save", form).text, is_repairing()) == (True, False)
            assert (session.post("connect/save", form | {"compact": "1"}).is_success, is_repairing()) == (True, True)
    assert run("create")[0] == 0

    file.write_text(json.dumps(config | {"name": "successor", "topic.prefix": "successor", "table.include.list": "none"}))
    assert "compact" not in run("validate")[1]


def test_status_shows_the_retained_wal_and_a_harmful_publication_even_when_stopped(copies, worker, tmp_path, capsys):
    name = copies.shop.name
    copies.sql("CREATE TABLE public.links (id int)", f"CREATE PUBLICATION {name} FOR TABLE t, public.links")
    copies.start({"publication.name": name})
    remedy = 'ALTER TABLE "public"."links" REPLICA IDENTITY FULL;'
    wait_until(lambda: remedy in copies.trace())
    with copies.stopped():
        copies.sql("INSERT INTO public.links SELECT generate_series(1, 50000)")
        assert main(["connect", "status", name, "--url", worker.url]) == 0
        printed = capsys.readouterr().err
        assert re.search(r"the replication slot debezium is inactive, and holds \d+\.\d MiB of WAL", printed)
        assert remedy in printed
        with (
            console(tmp_path, "-b", copies.bootstrap, "--connect", worker.url) as url,
            closing(Session(f"{url}/c/local/").client) as client,
        ):
            page = client.get(f"connector?name={name}").text
        assert re.search(r"inactive</td><td>[\d.]+.Mi?B", page)
        assert "REPLICA IDENTITY FULL" in page


def test_readers_are_warned_when_a_table_without_a_key_is_updated(copies):
    copies.sql("CREATE TABLE u (id int)", "INSERT INTO u VALUES (1)")
    copies.start({"status.update.interval.ms": "10", "topic.repair.check.interval.ms": "100"})
    assert copies.states()["u"]["state"] == "ok"
    copies.sql("DELETE FROM u", "SELECT pg_stat_force_next_flush()")
    state = wait_until(lambda: copies.states()["u"], accept=lambda found: found["state"] == "blocked")
    assert "REPLICA IDENTITY FULL" in state["problem"]
    copies.sql("ALTER TABLE u ADD PRIMARY KEY (id)")
    wait_until(lambda: copies.states()["u"]["state"] == "ok")
