"""The collector's state belongs to the process, so the test has its own."""

import subprocess
import sys

PROGRAM = """
import asyncio, gc, weakref
from odradek.sql.runtime.running import garbage_collection

class Task:
    def __init__(self):
        self.cycle = self

async def main():
    garbage_collection.BROKER_LONG_COLLECTION_S = 0
    with garbage_collection.tuned_garbage_collector():
        task = Task()
        reference = weakref.ref(task)
        gc.collect()
        del task
        gc.collect()
        assert reference() is not None, "a survivor is frozen"
        garbage_collection.collect_garbage()
        assert reference() is None
        assert gc.get_freeze_count() > 0

asyncio.run(main())
"""


def test_frozen_tasks_are_freed_when_a_query_is_cleaned_up():
    subprocess.run([sys.executable, "-c", PROGRAM], check=True)
