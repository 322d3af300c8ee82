"""Scenarios for the pages that need only a broker. They run against Odradek and against Apache Kafka."""

import csv
import json
import re

import pytest
from playwright.sync_api import expect

from odradek.client import NewTopic, TopicPartition
from odradek.client.blocking import Admin, Consumer, Producer
from odradek.client.errors import DeliveryFailed
from tests.console.harness import HOSTILE, check_command, click, done, fill
from tests.support.polling import wait_until

ROWS = "tr[data-expand]"


def write(bootstrap, topic, values, partitions=1, **options):
    with Admin(bootstrap) as admin:
        admin.create_topics({topic: NewTopic(partition_count=partitions, settings={"max.message.bytes": 20_000_000})})
    with Producer(bootstrap, {"max.request.size": 20_000_000}) as producer:
        for number, value in enumerate(values):
            producer.send(topic, value, **{"key": f"k{number}", "partition": number % partitions, **options})


def overview_shows_health_brokers_and_quorum(page, bootstrap):
    page.goto("")

    expect(page.locator("main")).to_contain_text("1 of 1 broker up")
    expect(page.get_by_role("region", name="KRaft quorum")).to_contain_text("Leader")
    page.get_by_role("region", name="Brokers").get_by_role("link").click()
    fill(page, {"Search settings": "ssl.key.password"})
    page.keyboard.press("Enter")
    expect(page.get_by_role("region", name="Settings")).to_contain_text("[hidden]")


def topic_is_created_changed_truncated_and_deleted(page, bootstrap):
    page.goto("topics")
    click(page, "Create topic")
    fill(page, {"Name": "life", "Partitions": "2", "Replication factor": "7"})
    expect(page.locator("dialog[open] [data-command]")).to_contain_text("odradek topic create life --partitions 2 --replication-factor 7")
    click(page, "Create")
    expect(page.locator("dialog[open] .result")).to_contain_text("INVALID_REPLICATION_FACTOR")
    fill(page, {"Replication factor": "1"})
    click(page, "Create")
    done(page, "Created the topic life")

    click(page, "Produce", "link")
    fill(page, {"Key": "a", "Value": '{"n": 1}', "Headers": "h=1"})
    click(page, "Produce")
    done(page, "Wrote offset 0")
    expect(page.locator(ROWS)).to_have_count(1)

    click(page, "Configuration", "link")
    click(page, "Edit retention.ms")
    fill(page, {"Value": "2h"})
    click(page, "Save")
    click(page, "Change the setting")
    assert "--set retention.ms=7200000" in done(page, "to 2 hours")

    page.goto("topic/life/partitions")
    page.get_by_text("Manage").click()
    click(page, "Add partitions")
    click(page, "Add partitions")
    done(page, "3 partitions")
    expect(page.locator("main tbody tr")).to_have_count(3)

    page.goto("topic/life/records")
    page.get_by_text("Manage").click()
    click(page, "Truncate")
    fill(page, {"confirm": "other"})
    click(page, "Delete records")
    expect(page.locator("dialog[open] .result")).to_contain_text("does not match")
    fill(page, {"confirm": "life"})
    click(page, "Delete records")
    done(page, "Truncated 3 partitions")
    expect(page.locator("main")).to_contain_text("No records yet")

    page.get_by_text("Manage").click()
    click(page, "Delete topic")
    fill(page, {"confirm": "life"})
    click(page, "Delete topic")
    done(page, "Deleted the topic life")
    assert page.goto("topic/life/records").status == 404


def records_are_paged_searched_and_tailed(page, bootstrap):
    write(bootstrap, "many", [json.dumps({"n": number}) for number in range(120)], partitions=3, headers=[("from", b"test")])
    seen = []
    page.goto("topic/many/records")
    for count in (50, 50, 20):
        expect(page.locator("[data-slot=status]")).to_have_text(f"{count} records")
        seen += page.locator(f"{ROWS} td:nth-child(4)").all_text_contents()
        if count == 50:
            with page.expect_navigation():
                click(page, "Older records", "link")
    assert sorted(seen) == sorted(f"k{number}" for number in range(120))

    for query, count in (
        ("q=%22N%22:+11", 11),
        ("mode=key&q=k7", 1),
        ("mode=header&q=from=x", 0),
        ("start=offset&offset=38&partition=1", 2),
    ):
        page.goto(f"topic/many/records?{query}")
        expect(page.locator("[data-slot=status]")).to_have_text(re.compile(f"^{count} "))
        check_command(page.locator("main > .command code").text_content())
    page.goto("topic/many/records?start=time&time=2200-01-01T00:00")
    expect(page.locator("main")).to_contain_text("No records from this position on")

    page.goto("topic/many/records")
    click(page, "Live")
    expect(page.locator("[data-slot=status]")).to_contain_text("Live")
    write(bootstrap, "many", ["just now"])
    expect(page.locator(ROWS).first).to_contain_text("just now")
    click(page, "Stop")
    expect(page.locator("[data-slot=status]")).to_contain_text("Stopped")


def hostile_records_are_inert_and_survive_export_and_resend(page, bootstrap):
    values = [HOSTILE, json.dumps({HOSTILE: "</pre><script>alert(1)</script>"}), "=1+1", b"\xff\x00\r\n", None]
    write(bootstrap, "hostile", values, key=f"@{HOSTILE}", headers=[(HOSTILE, HOSTILE.encode()), ("raw", b"\xfe")])
    write(bootstrap, "copy", [])
    page.goto("topic/hostile/records?start=oldest")
    expect(page.locator(ROWS)).to_have_count(5)
    for index in range(5):
        page.locator(ROWS).nth(index).click()
    expect(page.get_by_role("region", name="Headers")).to_have_count(5)
    expect(page.locator(".expansion").nth(3)).to_contain_text("ff 00 0d 0a")
    assert page.locator("main img, main script").count() == 0

    rows = list(csv.DictReader(page.request.get("topic/hostile/export?format=csv").text().splitlines()))
    assert (rows[2]["key"], rows[2]["value"]) == (f"'@{HOSTILE}", "'=1+1")

    page.goto("topic/hostile/produce?partition=0&offset=3")
    click(page, "Produce")
    done(page, "Wrote offset 5")
    exported = page.request.get("topic/hostile/export?format=jsonl").body()
    page.goto("topic/copy/records")
    click(page, "Import")
    for encoding, line in (("cp1252", 2), ("utf-16", 1)):
        page.get_by_label("File").set_input_files({"name": "a.csv", "mimeType": "text/plain", "buffer": "price\n5 €".encode(encoding)})
        click(page, "Import")
        page.get_by_text(f"Line {line} of a.csv is not UTF-8 text").wait_for()
    page.get_by_label("File").set_input_files({"name": "all.jsonl", "mimeType": "text/plain", "buffer": exported})
    fill(page, {"Format": "records", "Partitions of exported records": "key"})
    click(page, "Import")
    done(page, "Imported 6 records")
    with Consumer(bootstrap, {"auto.offset.reset": "earliest"}) as consumer:
        consumer.assign([TopicPartition("copy", 0)])
        copies = [consumer.get() for _ in range(6)]
    assert [one.value for one in copies] == [one.encode() if isinstance(one, str) else one for one in [*values, values[3]]]
    assert {(one.key, tuple(one.headers)) for one in copies} == {(f"@{HOSTILE}".encode(), ((HOSTILE, HOSTILE.encode()), ("raw", b"\xfe")))}


def group_shows_members_and_lag_and_is_reset_after_a_preview(page, bootstrap):
    write(bootstrap, "read", map(str, range(10)))
    with Consumer(
        bootstrap, {"group.id": HOSTILE, "group.protocol": "consumer", "auto.offset.reset": "earliest", "client.id": "me"}
    ) as one:
        one.subscribe("read")
        one.get()
        one.commit()
        # The list comes from a sample that can be older than the group.
        wait_until(lambda: page.goto("groups") and page.get_by_role("link", name=HOSTILE, exact=True).count(), "the group")
        click(page, HOSTILE, "link")
        expect(page.get_by_role("region", name="Members")).to_contain_text("read 0")
    page.reload()
    expect(page.get_by_role("region", name="Offsets").locator("td").nth(4)).to_have_text("9")

    click(page, "Reset offsets")
    fill(page, {"Reset to": "shift", "Records": "4"})
    click(page, "Preview")
    expect(page.get_by_role("region", name="Preview")).to_contain_text("+4")
    fill(page, {"confirm": HOSTILE})
    click(page, "Reset 1 partition")
    done(page, "Reset 1 partition")
    expect(page.get_by_role("region", name="Offsets").locator("td").nth(4)).to_have_text("5")

    click(page, "Delete")
    fill(page, {"confirm": HOSTILE})
    click(page, "Delete group")
    done(page, "Deleted the group")


def open_transaction_is_listed_and_aborted(page, bootstrap):
    write(bootstrap, "pending", ["committed"])
    with Producer(bootstrap, {"transactional.id": "stuck"}) as producer:
        producer.begin_transaction()
        producer.send("pending", "uncommitted").result()
        page.goto("topic/pending/records")
        expect(page.locator("main")).to_contain_text("An open transaction hides")
        expect(page.locator(ROWS)).to_have_count(1)

        page.goto("operations/transactions")
        click(page, "Abort stuck")
        fill(page, {"confirm": "stuck"})
        click(page, "Fence and abort")
        done(page, "Fenced the producer")
        expect(page.locator("main")).to_contain_text("No open transactions")
        with pytest.raises(DeliveryFailed, match="open transaction"):
            producer.close()


SCENARIOS = (
    overview_shows_health_brokers_and_quorum,
    topic_is_created_changed_truncated_and_deleted,
    records_are_paged_searched_and_tailed,
    hostile_records_are_inert_and_survive_export_and_resend,
    group_shows_members_and_lag_and_is_reset_after_a_preview,
    open_transaction_is_listed_and_aborted,
)
