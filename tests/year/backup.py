"""The year's continuous backup. Its folder is on the run's disk, so the meter measures it, and a full disk affects it.

The backup counts a step of the clock as at most a seventh of its window, and builds a base after it. A week has two such steps, so the
bucket reaches its lasting size in the fifth week.
"""

import shutil
from contextlib import suppress

from odradek.backup.errors import DamagedObject
from odradek.backup.expiry import BASES_PER_WINDOW
from odradek.backup.format import Base
from odradek.backup.histories import histories_in
from odradek.backup.names import BASE, parse_name
from odradek.backup.reader import HistoryReader
from odradek.buckets.directory_bucket import DirectoryBucket
from odradek.storage.files.filesystem import RealFileSystem
from tests.year.clock import DAY_S, now_ms

# One base precedes the window, and one is new. Each kill or expired lease can add another.
BASES_MAX = BASES_PER_WINDOW + 4


class Backup:
    def __init__(self, deployment, shop):
        self._deployment, self._shop = deployment, shop

    def check(self):
        """Wait for a base of the last day, and for the expiry that follows it."""
        self._deployment.wait_until(lambda: now_ms() - max(self._base_times_ms(), default=0) < DAY_S * 1_000, "a base of the backup")
        self._deployment.wait_until(lambda: len(self._base_times_ms()) <= BASES_MAX, "the expiry of the backup's old bases")

    def _base_times_ms(self):
        bucket = self._deployment.bucket
        return [parse_name(str(path.relative_to(bucket))).time_ms for path in bucket.glob(f"*/*/*.{BASE}")]

    def restore(self):
        """Replace the stopped platform's data with the last point. Every result must equal the ledger, also after further writes."""
        deployment = self._deployment
        shutil.rmtree(deployment.disk / "data")
        deployment.run_command("backup", "restore", deployment.bucket, "--data", "data", "--nodes", len(deployment.nodes))
        deployment.start()
        self._shop.check()
        # A restore fences every transactional producer.
        self._shop.start_payer()
        self._shop.write()
        self._shop.check_payments()
        self._shop.check()
        deployment.stop()


def bytes_in_bases(path, name_part):
    """The size of the copies that all bases in a folder have of the topics with this text in their name."""
    bucket = DirectoryBucket(RealFileSystem(), str(path))
    size = 0
    for history in histories_in(bucket.objects()).values():
        reader = HistoryReader(bucket, history)
        topics = reader.state_at(history.points[-1]).topics
        topic_ids = {topic_id for topic_id, topic in topics.items() if name_part in topic.name}
        for base in history.bases:
            # The base may have expired since the listing.
            with suppress(DamagedObject):
                size += sum(extent.size for extent in reader.open(base, Base).header.extents if extent.topic_id in topic_ids)
    return size
