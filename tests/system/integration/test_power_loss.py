"""An exactly-once copy with librdkafka stays exact when its node loses power, with default settings and on a real file system.

The node's data is on an ext4 image. A copy of that image has what reached the device, and nothing from the page cache above it.
"""

import os
import subprocess

import pytest

from tests.sampling import random_seed
from tests.system.integration.exactly_once import Copy, Plan

RECORDS = 20_000
POWER_LOSSES = 4


class ImageDisk:
    def __init__(self, image, mount_point):
        self._image = image
        self._mount_point = mount_point
        mount_point.mkdir()
        run("truncate", "--size=2G", image)
        run("mkfs.ext4", "-q", image)
        run("mount", "-o", "loop", image, mount_point)
        # A new data directory must be empty.
        (mount_point / "lost+found").rmdir()

    def lose_power(self):
        survivor = self._image.with_suffix(".copy")
        run("cp", "--sparse=always", self._image, survivor)
        self.unmount()
        survivor.replace(self._image)
        run("mount", "-o", "loop", self._image, self._mount_point)

    def unmount(self):
        run("umount", "--lazy", self._mount_point)


class CopyWithPowerLosses(Copy):
    def __init__(self, directory, plan, disk):
        super().__init__(directory, plan)
        self._disk = disk

    def _kill(self, copiers, victim):
        self._node.kill()
        self._disk.lose_power()
        self._node.start()
        self._outcome.node_kills += 1


def run(*command):
    subprocess.run(command, check=True)


@pytest.mark.slow
@pytest.mark.timeout(400)
@pytest.mark.skipif(os.geteuid() != 0, reason="mounting an image needs root")
def test_every_record_is_copied_once_and_in_order_though_the_node_loses_power(tmp_path):
    plan = Plan.of(random_seed(), records=RECORDS, copier_kills=0, node_kills=POWER_LOSSES)
    disk = ImageDisk(tmp_path / "disk.img", tmp_path / "data")
    try:
        outcome = CopyWithPowerLosses(tmp_path, plan, disk).run()
    finally:
        disk.unmount()

    assert outcome.faults == [], f"{plan}: {outcome}"
    assert (outcome.copied, outcome.node_kills) == (RECORDS, POWER_LOSSES)
