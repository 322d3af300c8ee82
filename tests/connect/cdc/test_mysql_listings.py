"""MariaDB omits a table from information_schema between the two renames that end a copying ALTER TABLE."""

import asyncio
import threading
from contextlib import closing

import pymysql
import pytest

from odradek.changes.rows import TableName
from odradek.connect.cdc.common.selection import Selection
from odradek.connect.cdc.mysql.server import Server
from odradek.connect.cdc.mysql.settings import MySqlSettings
from odradek.connect.cdc.mysql.table_traits import TableTraits
from odradek.connect.connectors.jdbc.settings import JdbcSinkSettings
from odradek.connect.connectors.targets.mysql import MySqlTarget
from odradek.connect.data.database_table import Table
from odradek.connect.databases.mysql_listings import Listings, query_rows
from odradek.connect.plugin.settings import settings_from
from tests.connect.cdc.test_cdc_recovery import only_mariadb
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers

pytestmark = [pytest.mark.timeout(240)]

ITEMS = Table(0, "altered", "items")
ALTERATIONS = 60


@only_mariadb
def test_table_keeps_its_columns_and_keys_while_it_is_altered(server):
    config = {"database.hostname": "127.0.0.1", "database.port": str(server.port), "database.user": "root", "topic.prefix": "altered"}
    settings = settings_from(MySqlSettings, config | {"database.server.id": "77"})
    database = Server(settings)
    database.query("CREATE DATABASE altered")
    database.query("CREATE TABLE altered.items (a int, b int, PRIMARY KEY (b, a))")

    async def copy_exists():
        target = MySqlTarget(JdbcSinkSettings(connection_url=f"jdbc:mysql://127.0.0.1:{server.port}/altered", connection_user="root"))
        await target.open()
        found = [await target.inspect(TableName("", "items")) is not None for _ in range(20)]
        await target.close()
        return found

    def observe():
        is_listed = ITEMS in database.tables()
        traits = TableTraits(database, Selection(settings), [ITEMS])
        index_count = len(traits.structures(())[ITEMS].indexes)
        has_copy = all(asyncio.run(copy_exists()))
        return is_listed, tuple(database.definition(ITEMS).primary_key), traits.has_key(ITEMS), index_count, has_copy

    def alter():
        with closing(database.connect()) as connection, connection.cursor() as cursor:
            for _ in range(ALTERATIONS):
                cursor.execute("ALTER TABLE altered.items FORCE, ALGORITHM = COPY")
                # An application's migrations do not follow each other without any pause.
                cursor.execute("DO SLEEP(0.02)")

    observed = {observe()}
    altering = threading.Thread(target=alter)
    altering.start()
    while altering.is_alive():
        observed.add(observe())

    assert observed == {(True, ("b", "a"), True, 1, True)}
    database.query("DROP TABLE altered.items")
    assert ITEMS not in database.tables()
    assert not database.definition(ITEMS).columns


@only_mariadb
def test_first_listing_has_a_table_that_its_first_read_omits(server):
    with closing(pymysql.connect(host="127.0.0.1", port=server.port, user="root")) as connection:
        query_rows(connection, "CREATE DATABASE hidden")
        query = "SELECT table_schema, table_name FROM information_schema.tables WHERE table_schema = 'hidden'"
        listings = Listings(sleep=lambda _: query_rows(connection, "CREATE TABLE hidden.items (id int)"))
        assert listings.rows(connection, query) == [("hidden", "items")]
        query_rows(connection, "DROP DATABASE hidden")
