"""MinIO on loopback with one bucket, and rclone set up for it. Neither reads a configuration file or looks for credentials."""

from __future__ import annotations

import os
import shutil
import subprocess
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from benchmarks.brokers.odradek_install import NotMeasurable
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.support.s3_server import BUCKET, KEY, REGION, SECRET

INSTALL: Final = "run `micromamba create -p DIR -c conda-forge minio-server rclone`, and add DIR/bin to PATH"
RCLONE: Final = ("rclone", "--config", "", "--quiet")


@dataclass(frozen=True, slots=True)
class Minio:
    endpoint: str
    process_id: int

    @property
    def store_options(self) -> dict[str, str]:
        return {"endpoint": self.endpoint, "region": REGION, "access_key_id": KEY, "secret_access_key": SECRET}

    @property
    def rclone_environment(self) -> dict[str, str]:
        """Defines the remote `store:`."""
        remote = {"type": "s3", "provider": "Minio", **self.store_options}
        return {"PATH": os.environ["PATH"], **{f"RCLONE_CONFIG_STORE_{name.upper()}": value for name, value in remote.items()}}


@contextmanager
def minio(directory: Path) -> Iterator[Minio]:
    """Raises NotMeasurable if a program is missing."""
    for program in ("minio", "rclone"):
        if shutil.which(program) is None:
            raise NotMeasurable(f"{program} is not installed; {INSTALL}")
    address = f"127.0.0.1:{free_port()}"
    environment = {"PATH": os.environ["PATH"], "HOME": str(directory), "MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET}
    environment |= {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
    command = ["minio", "server", "--quiet", "--address", address, str(directory / "objects")]
    with subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:

        def is_ready() -> bool:
            if process.poll() is not None:
                raise NotMeasurable(f"minio ended with status {process.returncode}")
            with suppress(OSError), urllib.request.urlopen(f"http://{address}/minio/health/cluster", timeout=5):
                return True
            return False

        try:
            wait_until(is_ready, "MinIO")
            server = Minio(f"http://{address}", process.pid)
            subprocess.run([*RCLONE, "mkdir", f"store:{BUCKET}"], env=server.rclone_environment, check=True)
            yield server
        finally:
            process.kill()
