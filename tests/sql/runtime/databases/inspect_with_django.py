"""Prints, as JSON, what Django's inspectdb and introspection find at each URL of the arguments."""

import io
import json
import sys
from urllib.parse import urlsplit

import django
from django.conf import settings
from django.core.management import call_command
from django.db import connections


def database(url):
    parts = urlsplit(url)
    return {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": parts.path[1:],
        "HOST": parts.hostname,
        "PORT": parts.port,
        "USER": parts.username,
    }


def inspected(alias):
    models = io.StringIO()
    call_command("inspectdb", database=alias, include_views=True, stdout=models)
    introspection = connections[alias].introspection
    with connections[alias].cursor() as cursor:
        details = {
            name: (introspection.get_constraints(cursor, name), introspection.get_sequences(cursor, name))
            for name in ("customers", "order")
        }
    return {"models": models.getvalue().splitlines(), "details": details}


if __name__ == "__main__":
    settings.configure(DATABASES={"default": database(sys.argv[1]), "replica": database(sys.argv[2])}, TIME_ZONE="UTC")
    django.setup()
    json.dump([inspected("default"), inspected("replica")], sys.stdout)
