"""A session that changes its connection or its server reads no earlier commit."""

import psycopg
import pytest

from odradek.client.admin.admin_client import wall_clock_ms
from odradek.sql import connect
from odradek.sql.runtime.followed import source_follower
from odradek.sql.runtime.followed.read_positions import SOURCES_MAX, ReadPosition, parse_read_positions
from odradek.sql.runtime.followed.session_versions import SessionVersions
from odradek.sql.serving.reads import fresh_reads
from tests.access.cluster import login
from tests.access.sql_service import sql_service
from tests.sql.runtime.followed.test_followed_tables import platform as platform
from tests.sql.runtime.followed.test_versions import JOINS, POSITION
from tests.sql.runtime.followed.test_versions import bank as bank
from tests.sql.serving.subscriptions.proxy import running_proxy
from tests.support.polling import wait_until

pytestmark = pytest.mark.timeout(600)

SHOW = "SHOW ksql.session.position"


@pytest.fixture(scope="module")
def second(platform, tmp_path_factory):
    """Followers make a round only for a waiting reader, so each server falls behind the other one."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(source_follower, "ACTIVE_POLL_S", 20)
        patch.setattr(source_follower, "IDLE_POLL_S", 20)
        settings = {"ksql.schema.registry.url": platform.worker.url}
        with sql_service(platform.cluster, tmp_path_factory.mktemp("second"), settings) as service:
            yield service


def await_read_at_hand(service, read):
    """Afterwards, the server answers that read from its current version."""
    queries = service.server.engine.client_queries
    before = queries.at_hand_count
    wait_until(lambda: read() and queries.at_hand_count > before)


def await_source(service, bank):
    wait_until(lambda: f"{bank.name}.lines".upper() in service.server.engine.services.state.catalog.sources)


def test_connection_continues_from_the_position_of_one_on_another_server(bank, second):
    await_source(second, bank)
    with second.postgres("admin") as other:
        other.execute(f"SET search_path = {bank.name}, public")
        await_read_at_hand(second, lambda: other.execute(JOINS[0]).fetchall())
        bank.send(*bank.transaction(2))
        assert bank.client.execute(JOINS[1]).fetchall() == [(2, 2)]
        (position,) = bank.client.execute(SHOW).fetchone()
        other.execute(f"BEGIN; SET LOCAL ksql.session.position = '{position}'; ROLLBACK")
        assert other.execute(SHOW).fetchone() == (position,)
        assert other.execute(JOINS[0]).fetchall() == [(2, 2)]

        # Neither server can show this transaction, so the position must not include it.
        begin, invoice, _, end = bank.transaction(3)
        bank.send(begin, invoice, end)
        assert bank.client.execute(JOINS[1]).fetchall() == [(2, 2)]
        other.execute(f"SET ksql.session.position = '{bank.client.execute(SHOW).fetchone()[0]}'")
        assert other.execute(JOINS[1]).fetchall() == [(2, 2)]


def test_library_and_http_clients_carry_their_position_between_servers(bank, second):
    await_source(second, bank)
    lookup, scan = (f"SELECT {selected} FROM {bank.name}.lines" for selected in ("cents", "sum(cents)"))
    lookup += " WHERE id = 1"
    with running_proxy(lambda: second.server.url) as proxy, connect(proxy.url, dialect="standard", user=login("admin")) as sql:
        await_read_at_hand(second, lambda: sql.execute(lookup).fetchall())
        bank.send(*bank.transaction(2))
        proxy.choose_target = lambda: bank.platform.service.server.url
        assert sql.execute(scan).fetchall() == [(2,)]
        proxy.choose_target = lambda: second.server.url
        assert sql.execute(lookup).fetchall() == [(2,)]
        assert parse_read_positions(sql.position)

    await_read_at_hand(second, lambda: second.rows("admin", lookup))
    bank.send(*bank.transaction(3))
    position = bank.platform.service.send("admin", scan).headers["x-odradek-position"]
    response = second.http.post("/query", json={"ksql": lookup, "properties": {"ksql.session.position": position}}, auth=login("admin"))
    assert [element["row"]["columns"] for element in response.json() if "row" in element] == [[3]]


def test_position_that_the_topics_never_reach_gives_their_last_commit(bank):
    """As after a restore of Kafka."""
    (position,) = bank.client.execute(SHOW).fetchone()
    (source_id,) = parse_read_positions(position)
    bank.client.execute(f"SET ksql.session.position = '{source_id}.999999.999999, other.1.2'")
    bank.send(*bank.transaction(2))
    assert bank.client.execute(JOINS[0]).fetchall() == [(2, 2)]
    positions = parse_read_positions(bank.client.execute(SHOW).fetchone()[0])
    assert (positions[source_id].transactions, positions["other"]) == (4, ReadPosition(1, 2))
    with pytest.raises(psycopg.Error, match="is not the position of a session"):
        bank.client.execute("SET ksql.session.position = '0/16B3748'")


def test_position_of_a_session_stays_valid_with_many_sources():
    session = SessionVersions()
    session.continue_from({str(number): ReadPosition(number, 1) for number in range(2 * SOURCES_MAX)})
    assert len(parse_read_positions(session.read_position)) == SOURCES_MAX
    assert parse_read_positions("a.1.9,a.2.3") == {"a": ReadPosition(2, 9)}


def test_lsn_does_not_count_as_reached_once_the_source_has_lost_its_database(bank, monkeypatch):
    """The database may have been restored, so only a barrier shows that the LSN is from the same log."""
    monkeypatch.setattr(fresh_reads, "POSITION_WAIT_S", 0)
    bank.report(wall_clock_ms() - source_follower.POSITION_LEASE_MS - 1)
    assert bank.client.execute(JOINS[1]).fetchall() == [(1, 1)]
    bank.client.execute(f"SET ksql.query.read.your.writes.timeout.ms = 500; SET {POSITION} = '0/8'")
    with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match="cannot include the latest writes"):
        bank.client.execute(JOINS[0])
