"""The router's decisions, with recorded statements in place of servers. tests/docs/test_database_page.py runs it on real ones."""

import subprocess
import sys

import pytest

# Django's settings are global, so the scenarios run in another process.
SETUP = """
import django
from django.conf import settings
from django.core.signals import request_started
from django.db import NotSupportedError, connections, router, transaction
from odradek.sql.django_router import ReplicaRouter

class Renamed(ReplicaRouter):
    primary, replica, waits_for_writes = "other", "default", False

databases = {name: {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"} for name in ("default", "replica", "other")}
settings.configure(DATABASES=databases, DATABASE_ROUTERS=["odradek.sql.django_router.ReplicaRouter"])
django.setup()
waits = []

def act_as_replica(execute, sql, params, many, context):
    if sql.startswith("SET LOCAL"):
        return waits.append(sql)
    if context["cursor"].cursor.connection is connections["replica"].connection:
        raise NotSupportedError
    return execute(sql, params, many, context)

connections["replica"].execute_wrappers.append(act_as_replica)

def read():
    return router.db_for_read(object), len(waits)
"""
SCENARIOS = """
assert [read(), read()] == [("replica", 1)] * 2
connections["default"].cursor().execute("CREATE TABLE orders AS SELECT 7 AS id")
assert [read(), read()] == [("replica", 2)] * 2
request_started.send(None)
assert read() == ("replica", 3)

with transaction.atomic():
    assert read() == ("default", 3)
transaction.set_autocommit(False)
assert read() == ("default", 3)
transaction.set_autocommit(True)

with connections["replica"].cursor() as cursor:
    cursor.execute("SELECT id FROM orders")
    assert cursor.fetchall() == [(7,)]

assert [router.allow_migrate(name, "shop") for name in databases] == [True, False, True]
assert (Renamed().db_for_read(object), Renamed().db_for_write(object), len(waits)) == ("default", "other", 3)

connections["default"].settings_dict["NAME"] = "test_shop"
connections["replica"].settings_dict["TEST"]["MIRROR"] = "default"
assert read() == ("replica", 4)
connections["replica"].creation.set_as_test_mirror(connections["default"].settings_dict)
assert read() == ("default", 4)
"""


@pytest.mark.timeout(300)
def test_router_waits_once_per_request_or_write_and_repeats_rejected_reads():
    done = subprocess.run([sys.executable, "-c", SETUP + SCENARIOS], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
