"""The text of a statement that other users and operators see."""

import pytest

from odradek.sql.language.syntax.secrets import without_secrets


@pytest.mark.parametrize(
    "text",
    [
        "CREATE SOURCE shop FROM 'postgresql://app:hunter2@db/shop'",
        "CRAETE SOURCE shop FROM 'host=db password=hunter2",
        "BEGIN; CREATE SINK CONNECTOR c WITH ('any.name' = 'hunter2')",
        "EXPLAIN CREATE STREAM s WITH (any_name = 'hunter2')",
        "SELECT 1; DEFINE x = 'hunter2'",
        "/* SELECT */ ALTER USER ada PASSWORD $$hunter2$$",
        "ALTER USER ada PASSWORD E'it\\'s hunter2'",
        "SET 'sasl.jaas.config' = 'Module required password=\"hunter2\";'",
        "SET ssl.key.password = hunter2",
        "SET ssl.key.password TO hunter2",
        'SET "ssl.key.password" = "hunter2"',
        "SELECT * FROM users WHERE `PASSWORD` = 'hunter2'",
        "SELECT 'mysql://app:hunter2@db/shop'",
    ],
)
def test_password_is_hidden(text):
    assert "hunter2" not in without_secrets(text)


@pytest.mark.parametrize(
    "text", ["SELECT count(*) FROM orders WHERE state = 'open' -- panel 3", "BEGIN; DECLARE c CURSOR FOR SELECT 'a'", "DROP VIEW totals;"]
)
def test_query_keeps_its_text(text):
    assert without_secrets(text) == text
