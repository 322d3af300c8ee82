"""An operator can discard a store by deleting its changelog. The next start has to report that."""

from tests.streams.runtime.harness import EXACTLY_ONCE, in_loop

WARNING = "a store may lack earlier records: its changelog was deleted, so it starts empty"


@in_loop
async def test_a_start_warns_that_the_store_is_empty(kafka, caplog):
    await kafka.create()
    await kafka.write(["tea"])
    async with kafka.word_count(EXACTLY_ONCE).start():
        await kafka.counts(1)
    assert WARNING not in caplog.text
    async with kafka.admin() as admin:
        (await admin.delete_topics([f"{kafka.name}-counts-changelog"])).all()
    async with kafka.word_count(EXACTLY_ONCE).start() as instance:
        await instance.wait_until_running()
    assert WARNING in caplog.text
