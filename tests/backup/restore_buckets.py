"""A folder with a backup of a simulated cluster, for tests of `odradek backup restore`."""

import asyncio

from tests.backup.site import Site
from tests.broker.standby.pair import write

SIZE = 300


def write_bucket(folder, settings=None):
    """Return the times of two points. At the first, `orders` has "a". At the second, it also has 50 larger records."""
    site, times_ms = Site(1, settings), []

    async def scenario():
        await site.start()
        async with site.backing_up():
            for values in (["a"], ["b" * SIZE] * 50):
                await write(site.east, *values)
                times_ms.append(await site.next_point())
                await asyncio.sleep(2)

    site.run(scenario)
    for name, content in site.bucket.content.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content)
    return times_ms
