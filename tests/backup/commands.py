"""Runs the backup's commands against a real node."""

from __future__ import annotations

import subprocess
import sys
import time

from odradek.backup.histories import histories_in
from odradek.buckets.opening import open_bucket
from odradek.cli.backup.bucket_options import backup_url
from odradek.config.broker.remote_store import StoreAddress
from odradek.storage.files.filesystem import RealFileSystem
from tests.support.polling import wait_until

ODRADEK = (sys.executable, "-m", "odradek.cli.main")


def store_arguments(options):
    return [f"--store-option={name}={value}" for name, value in options.items()]


def back_up(bootstrap, url, options=None):
    """Run the service until the bucket has a new point."""
    options = options or {}
    bucket = open_bucket(StoreAddress(backup_url(url), options), RealFileSystem())
    started_ms = time.time() * 1_000
    command = [*ODRADEK, "backup", "run", url, "-b", bootstrap, "--interval", "500ms", *store_arguments(options)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as service:

        def has_point():
            assert service.poll() is None
            return any(point.time_ms > started_ms for history in histories_in(bucket.objects()).values() for point in history.points)

        try:
            wait_until(has_point)
        finally:
            service.terminate()
    assert service.returncode == 0
