"""`odradek follow` completes an address as psql does."""

import pytest
from psycopg.conninfo import conninfo_to_dict

from odradek.base.errors import SettingError
from odradek.changes.database_url import url_parts
from odradek.cli.follow.psql_defaults import completed_url


def completed(text, home, notes=None, **environment):
    url, password = completed_url(text, environment, home, ([] if notes is None else notes).append)
    return str(url), url.password or password


@pytest.mark.parametrize("text", ["host=db port = 1 dbname='my shop'", r"password='a\'b\\ c' user=a\ b sslcert=''", "password=a'b=c://"])
def test_a_connection_string_means_what_it_means_to_libpq(text):
    assert url_parts(text) == ("postgresql", conninfo_to_dict(text))


def test_the_url_overrides_the_service_and_the_service_the_variables(tmp_path):
    (tmp_path / ".pg_service.conf").write_text("[shop]\nhost=service\nport=2\n")
    variables = {"PGHOST": "variable", "PGPORT": "1", "PGUSER": "app", "PGPASSWORD": "x", "PGSSLMODE": "require"}
    assert completed("service=shop port=3", tmp_path, **variables) == ("postgresql://app@service:3/app?sslmode=require", "x")
    assert completed("postgresql:///shop", tmp_path, USER="me") == ("postgresql://me@localhost:5432/shop", None)
    assert completed("mysql://a@b/c", tmp_path, **variables) == ("mysql://a@b:3306/c", None)
    with pytest.raises(SettingError, match="other is not defined"):
        completed("service=other", tmp_path)


def test_the_first_matching_line_of_a_private_password_file_is_used(tmp_path):
    file, notes = tmp_path / ".pgpass", []
    file.write_text("#*:*:*:*:comment\ndb:1:*:app:port\n\\:\\:1:*:shop:app:a\\:b\\\\c\n*:*:*:*:any\n")
    file.chmod(0o600)
    assert completed("postgresql://app@[::1]/shop", tmp_path)[1] == "a:b\\c"
    assert completed("postgresql://app@db/shop", tmp_path)[1] == "any"
    assert completed("postgresql://app@db/shop", tmp_path, PGPASSWORD="variable")[1] == "variable"
    file.chmod(0o644)
    assert completed("postgresql://app@db/shop", tmp_path, notes)[1] is None
    assert "chmod 600" in notes[0]


def test_password_file_in_another_encoding_is_reported_and_not_used(tmp_path):
    file, notes = tmp_path / ".pgpass", []
    file.write_bytes("*:*:*:*:5€\n".encode("cp1252"))
    file.chmod(0o600)
    assert completed("postgresql://app@db/shop", tmp_path, notes)[1] is None
    assert "line 1 is not UTF-8 text" in notes[0]
