"""Installs the site's libraries, and runs its commands with the settings and the router that docs/read-replica.md names."""

import os
import subprocess
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.resources import files
from pathlib import Path
from typing import Final

from benchmarks.brokers.peers import python_with
from tests.docs.code_blocks import code_blocks

REQUIREMENTS: Final = ("django-oscar==4.2.1", "wagtail==8.1.1", "Django==5.2.20", "sorl-thumbnail==13.5.1", "psycopg[binary]==3.3.11")
MANAGE: Final = Path(__file__).with_name("project") / "manage.py"


class Site:
    """Its reads go to PostgreSQL until `use_replica` is called."""

    def __init__(self, directory: Path, database_port: int, database_user: str) -> None:
        _, settings = code_blocks("read-replica.md", "python")
        # The site's environment does not have Odradek, so it gets a copy of the router.
        (directory / "guide_settings.py").write_text(settings.replace("odradek.sql.django_router", "routers"))
        (directory / "routers.py").write_text(files("odradek.sql").joinpath("django_router.py").read_text())
        self._directory = directory
        self._command = [python_with(*REQUIREMENTS), str(MANAGE)]
        self._environment = os.environ | {
            "PYTHONPATH": str(directory),
            "SITE_DIRECTORY": str(directory),
            "SITE_DATABASE_PORT": str(database_port),
            "SITE_REPLICA_PORT": str(database_port),
            "SITE_DATABASE_USER": database_user,
        }

    def use_replica(self, port: int) -> None:
        self._environment["SITE_REPLICA_PORT"] = str(port)

    def manage(self, *arguments: str) -> str:
        done = subprocess.run([*self._command, *arguments], env=self._environment, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise RuntimeError(f"manage.py {' '.join(arguments)} failed:\n{done.stderr[-4_000:]}")
        return done.stdout

    @contextmanager
    def trading(self) -> Iterator[Counter[str]]:
        """Place orders and publish pages during the block. Afterwards, the counter has their outcomes: "done", or an error.

        That process reads from PostgreSQL, because its reads would add to Odradek's measured CPU time.
        """
        environment = self._environment | {"SITE_REPLICA_PORT": self._environment["SITE_DATABASE_PORT"]}
        outcomes: Counter[str] = Counter()
        log_path = self._directory / "trade.log"
        with (
            log_path.open("w") as log,
            subprocess.Popen([*self._command, "trade"], env=environment, stdout=subprocess.PIPE, stderr=log, text=True) as trader,
        ):
            assert trader.stdout is not None
            try:
                first_outcome = trader.stdout.readline()
                yield outcomes
                assert trader.poll() is None, log_path.read_text()[-4_000:]
            finally:
                trader.terminate()
            outcomes.update((first_outcome + trader.stdout.read()).splitlines())
