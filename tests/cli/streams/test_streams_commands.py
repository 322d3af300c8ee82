"""`odradek streams`, with the word count of examples/streams."""

import asyncio
import json
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path
from xml.etree import ElementTree

import pytest

from odradek.cli.problems import CommandFailed
from odradek.cli.streams import COMMAND
from odradek.cli.streams.reset_plan import Evidence, plan_topics
from odradek.client import Admin, TopicPartition
from odradek.testing import Kafka
from tests.support.odradek_node import free_port
from tests.support.polling import Deadline
from tests.support.shell_line import run_line

EXAMPLES = Path(__file__).resolve().parents[3] / "examples" / "streams"


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr(sys, "path", list(sys.path))
    shutil.copy(EXAMPLES / "word_count.py", tmp_path)


def succeeds(line, given=b""):
    ran = run_line(line, given)
    assert ran.code == 0, ran.err
    return ran.out


def test_the_help_examples_run_query_and_reset_an_application_with_worker_processes(tmp_path, monkeypatch):
    port = free_port()
    monkeypatch.setenv("ODRADEK_STREAMS_URL", f"127.0.0.1:{port}")
    examples = {name: verb.examples for name, verb in COMMAND.verbs.items()}
    with Kafka() as kafka:
        program = tmp_path / "word_count.py"
        settings = f'"{kafka.bootstrap}", "state.dir": "{tmp_path / "state"}", "heartbeat.interval.ms": 200'
        program.write_text(program.read_text().replace('"127.0.0.1:9092"', settings))
        succeeds(f"odradek context add test -b {kafka.bootstrap}")
        succeeds("odradek context use test")
        succeeds("odradek topic create lines counts word-count-eu-totals-changelog --partitions 2")
        succeeds("odradek produce lines", b"kafka wrote kafka\nkarl read kafka\n")

        def count_words(check):
            command = [sys.executable, "-m", "odradek", *examples["run"][1].replace("8090", str(port)).split()[1:]]
            with subprocess.Popen(command) as process:
                try:
                    deadline, expected = Deadline(), {"kafka": 3, "karl": 1, "read": 1, "wrote": 1}
                    while (found := counts()) != expected:
                        assert process.poll() is None
                        assert deadline.is_ahead, found
                        time.sleep(0.2)
                    check()
                finally:
                    process.send_signal(signal.SIGTERM)
            assert process.returncode == 0

        def counts():
            rows = map(json.loads, run_line("odradek streams query word-counts -o json").out.splitlines())
            return {row["key"]: row["value"] for row in rows}

        def while_running():
            assert succeeds(examples["query"][0]).splitlines()[1].split()[:2] == ["kafka", "3"]
            assert [json.loads(line)["key"] for line in succeeds(examples["query"][1]).splitlines()] == ["kafka", "karl"]
            assert "key-value" in succeeds("odradek streams query")
            assert "has no entry" in run_line("odradek streams query word-counts max").err
            assert "increase --limit" in run_line("odradek streams query word-counts -n 1").err
            assert "it is still running" in run_line(examples["reset"][1]).err
            assert "it is still running" in run_line(examples["rebuild"][1]).err

        count_words(while_running)
        topics = succeeds("odradek topic list")
        assert succeeds(examples["check"][0]).count("kept") == 2
        assert [json.loads(line)["status"] for line in succeeds(examples["check"][1]).splitlines()] == ["kept", "kept"]
        assert succeeds(examples["rebuild"][0]).count("delete topic") == 3
        assert "cannot tell whether" in run_line("odradek streams reset word-count --yes").err
        assert succeeds(examples["reset"][0]).count("delete topic") == 3
        assert succeeds("odradek topic list") == topics
        succeeds(examples["reset"][1])
        assert re.findall(r"word-count\S+", succeeds("odradek topic list")) == ["word-count-eu-totals-changelog"]
        assert not list((tmp_path / "state").rglob("*.sqlite"))
        count_words(lambda: None)


def test_the_first_application_of_the_manual_runs():
    page = (EXAMPLES.parents[1] / "docs" / "streams.md").read_text(encoding="utf-8")
    port = free_port()
    create, run, produce, query = re.findall(r"^    (.*odradek \w+ .*)$", page, re.MULTILINE)
    with Kafka() as kafka:
        Path("revenue.py").write_text(page.partition("```python\n")[2].partition("```")[0].replace("127.0.0.1:9092", kafka.bootstrap))
        succeeds(f"{create} -b {kafka.bootstrap}")
        succeeds(f"{produce.partition(' | ')[2]} -b {kafka.bootstrap}", produce.split("'")[1].encode())
        with subprocess.Popen([sys.executable, "-m", *run.replace("8090", str(port)).split(), "--set", "state.dir=state"]) as process:
            try:
                deadline = Deadline()
                while (ran := run_line(f"{query} --url 127.0.0.1:{port} -o json")).code != 0:
                    assert process.poll() is None
                    assert deadline.is_ahead, ran.err
                    time.sleep(0.2)
            finally:
                process.terminate()
    assert json.loads(ran.out)["value"] == 250


@pytest.mark.parametrize("application", ["shop", "shop.py"])
def test_reset_rewinds_an_input_that_is_named_like_a_changelog(application):
    users = "shop-users-changelog"

    async def commit(bootstrap):
        async with Admin(bootstrap) as admin:
            assert not any((await admin.commit_offsets("shop", {TopicPartition(users, 0): 1})).values())

    lines = ["import re", "from odradek.streams import Streams", "app = Streams('shop', {'state.dir': 'state'})"]
    Path("shop.py").write_text("\n".join([*lines, "app.stream(re.compile('shop-users-.*')).to('out')"]))
    with Kafka() as kafka:
        succeeds(f"odradek topic create {users} --partitions 1 -b {kafka.bootstrap}")
        succeeds(f"odradek produce {users} -b {kafka.bootstrap}", b"ada\n")
        if application == "shop":
            asyncio.run(commit(kafka.bootstrap))
        rows = map(json.loads, succeeds(f"odradek streams reset {application} --yes -o json -b {kafka.bootstrap}").splitlines())
        assert [(row["action"], row["name"], row["offset"]) for row in rows] == [("rewind", users, 0)]
        assert users in succeeds(f"odradek topic list -b {kafka.bootstrap}")


def test_describe_prints_text_and_mermaid():
    text, chart = map(succeeds, COMMAND.verbs["describe"].examples)
    assert text.startswith("Topologies:")
    assert chart.count('[/"word-count-word-counts-repartition"/]') == 1


def test_describe_escapes_names_and_does_not_run_the_program():
    pattern = '"]<b>&`#\x07\nend'
    lines = ["import re", "from odradek.streams import Streams", "app = Streams('a')", f"app.stream(re.compile({pattern!r})).to('b')"]
    Path("odd.py").write_text("\n".join([*lines, "app.run()"]))
    image = ElementTree.fromstring(succeeds("odradek streams describe odd.py -o svg"))
    assert 'topic: "]<b>&`#\ufffd\ufffdend' in [one.text for one in image.iter()]
    assert '[/"#34;#93;#60;b#62;#38;#96;#35;#65533;#65533;end"/]' in succeeds("odradek streams describe odd.py -o mermaid")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("x = 1\nx / 0", "broken.py:2: x / 0"),
        ("x = 1", "has no Streams object"),
        ("from odradek.streams import Streams\na, b = Streams('a'), Streams('b')", "choose one: broken.py:a"),
    ],
)
def test_a_program_that_cannot_be_loaded_is_explained(text, message):
    Path("broken.py").write_text(text)
    assert message in run_line("odradek streams describe broken.py").err


OWN = ["shop-KSTREAM-AGGREGATE-STATE-STORE-0000000003-repartition", "shop-counts-changelog"]
AMBIGUOUS = "shop-eu-counts-changelog"


def deleted(application_id="shop", group_ids=(), **evidence):
    topics = [*OWN, AMBIGUOUS, "shop-orders", "shopping-counts-changelog"]
    return plan_topics(Evidence(application_id=application_id, topics=topics, group_ids=group_ids, **evidence)).deleted


def test_reset_deletes_only_topics_that_are_known_to_be_the_applications():
    assert deleted(group_ids=["shop", "shop-eu"]) == deleted(used=OWN) == deleted(kept=[AMBIGUOUS]) == OWN
    assert deleted(used=()) == OWN[:1]
    assert deleted(used=(), confirmed=OWN[1:]) == OWN
    assert deleted(used=[*OWN, AMBIGUOUS]) == deleted(confirmed=[AMBIGUOUS]) == [*OWN, AMBIGUOUS]
    assert deleted("shop-eu") == [AMBIGUOUS]
    assert deleted("shop-eu", ["shop"], used=()) == []


@pytest.mark.parametrize(
    ("evidence", "message"),
    [
        ({}, "cannot tell"),
        ({"application_id": "shop-eu", "group_ids": ["shop"]}, "cannot tell"),
        ({"group_ids": ["shop-eu"], "used": [AMBIGUOUS]}, "cannot tell"),
        ({"group_ids": ["shop-eu"], "confirmed": [AMBIGUOUS]}, "belongs to the application shop-eu"),
        ({"confirmed": ["shop-orders"]}, "is not an internal topic"),
    ],
)
def test_reset_is_rejected_if_a_topic_may_be_another_applications(evidence, message):
    with pytest.raises(CommandFailed, match=message):
        deleted(**evidence)
