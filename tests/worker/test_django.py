"""A Django handler continues after PostgreSQL has ended its connections, as a restart does."""

import subprocess
import sys

import pytest

from tests.support.database_server import DatabaseServer, missing_reason

# Django's settings are global, so the worker runs in another process.
PROGRAM = """
import sys, threading, django, psycopg
from asgiref.sync import sync_to_async
from django.conf import settings
from django.db import connection
from odradek.worker import Worker

kind, bootstrap, topic, port, user = sys.argv[1:]
database = {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "HOST": "127.0.0.1", "PORT": port, "USER": user}
settings.configure(DATABASES={"default": database})
django.setup()
has_ended_connections = threading.Event()

def plain(record):
    if record.offset == 10 and not has_ended_connections.is_set():
        has_ended_connections.set()
        connection.ensure_connection()
        with psycopg.connect(host="127.0.0.1", port=port, user=user, dbname="postgres") as admin:
            admin.execute("SELECT pg_terminate_backend(pid, 30000) FROM pg_stat_activity WHERE client_port > 0 AND pid <> pg_backend_pid()")
    with connection.cursor() as cursor:
        cursor.execute("SELECT 1")

async def coroutine(record):
    await sync_to_async(plain)(record)

Worker(globals()[kind], topic, group_id=topic, concurrency=4, dead_letter=None).run_until_caught_up(bootstrap)
"""


@pytest.fixture(scope="module")
def database():
    if reason := missing_reason("postgresql"):
        pytest.skip(reason)
    pytest.importorskip("django")
    with DatabaseServer("postgresql") as server:
        yield server


@pytest.mark.parametrize("kind", ["plain", "coroutine"])
def test_django_reconnects(cluster, orders, database, kind):
    for number in range(20):
        orders.send("tea", key=str(number), partition=0)
    command = [sys.executable, "-c", PROGRAM, kind, cluster.bootstrap, orders.name, str(database.port), database.user]
    ended = subprocess.run(command, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stderr
    assert "OperationalError" in ended.stderr
    assert cluster.group(orders.name).lag() == 0
