"""Faults that the generated histories of `make sinks` have found with the owner of a target."""

import pytest

from tests.connect.copying.stack import running_stack
from tests.support.database_server import missing_reason

MISSING = missing_reason("postgresql") or missing_reason("mariadb")
pytestmark = [pytest.mark.skipif(MISSING is not None, reason=MISSING or ""), pytest.mark.timeout(900)]

FORUM = """
    CREATE TABLE users (id int PRIMARY KEY, mail text UNIQUE);
    CREATE TABLE posts (id int PRIMARY KEY, author text REFERENCES users (mail) ON DELETE CASCADE);
    CREATE TABLE votes (id int PRIMARY KEY, post int REFERENCES posts ON DELETE SET NULL)"""
FORUM_QUERIES = ("SELECT * FROM users", "SELECT * FROM posts", "SELECT * FROM votes")


@pytest.fixture(scope="module")
def stack():
    with running_stack() as running:
        yield running


def test_delete_actions_of_the_target_change_no_row_that_the_source_has_kept(stack):
    source, target = stack.database("postgresql"), stack.database("postgresql")
    source.run(FORUM, "INSERT INTO users VALUES (1, 'a'), (2, 'b'); INSERT INTO posts VALUES (1, 'a'), (2, 'b')")
    source.run("INSERT INTO votes VALUES (1, 1), (2, 2)")
    target.run(FORUM, "ALTER TABLE users ADD CONSTRAINT small CHECK (id < 10)")
    with stack.following(source):
        sink = stack.sink(f"SOURCE {source.name}", target, "WITH (TAKE_OVER = TRUE)")
        sink.await_equal(source, target, *FORUM_QUERIES)
        source.run("UPDATE users SET id = 3 WHERE id = 1")
        sink.await_equal(source, target, "SELECT * FROM users")
        assert target.rows("SELECT * FROM votes") == [(1, 1), (2, 2)]

        # The post keeps its former author in the target, because the new one is withheld.
        source.run("INSERT INTO users VALUES (10, 'c'); UPDATE posts SET author = 'c' WHERE id = 2; DELETE FROM users WHERE id = 2")
        sink.await_status("differs", 'through the foreign key "posts_author_fkey"')
        assert target.rows("SELECT * FROM votes") == [(1, 1), (2, 2)]
        target.run("ALTER TABLE users DROP CONSTRAINT small")
        sink.await_equal(source, target, *FORUM_QUERIES)

        source.run("DELETE FROM users WHERE id = 3")
        sink.await_equal(source, target, *FORUM_QUERIES)
        sink.await_status("streaming")


def test_mariadb_copy_passes_a_statement_timeout_and_names_a_violated_check(stack):
    source, target = stack.database("postgresql"), stack.database("mariadb")
    source.run("CREATE TABLE items (id int PRIMARY KEY)", "INSERT INTO items VALUES (1)")
    target.run("SET GLOBAL max_statement_time = 0.5")
    try:
        with stack.following(source):
            sink = stack.sink(f"{source.name}.items", target)
            sink.await_equal(source, target, "SELECT * FROM items")
            target.run("CREATE TRIGGER slow BEFORE INSERT ON items FOR EACH ROW SET @slept = SLEEP(0.6)")
            source.run("INSERT INTO items VALUES (2)")
            sink.await_equal(source, target, "SELECT * FROM items")
            target.run("ALTER TABLE items ADD CONSTRAINT small CHECK (id < 3)")
            source.run("INSERT INTO items VALUES (3)")
            sink.await_status("differs", 'it violates the constraint "small"')
    finally:
        target.run("SET GLOBAL max_statement_time = 0")


def test_takeover_accepts_a_table_with_a_null_in_the_key_of_its_view(stack):
    source, target = stack.database("postgresql"), stack.database("postgresql")
    source.run("CREATE TABLE hits (id int PRIMARY KEY, url text)", "INSERT INTO hits VALUES (1, '/'), (2, NULL)")
    target.run("CREATE TABLE pages (url text, n bigint)", "INSERT INTO pages VALUES (NULL, 7)")
    with stack.following(source):
        stack.sql(f"CREATE MATERIALIZED VIEW pages AS SELECT url, count(*) AS n FROM {source.name}.hits GROUP BY url")
        sink = stack.sink("pages", target, "WITH (TAKE_OVER = TRUE)")
        sink.await_equal(source, target, ("SELECT url, count(*) FROM hits GROUP BY url", "SELECT url, n FROM pages"))


def test_blocked_table_holds_up_only_the_tables_that_foreign_keys_connect_it_to(stack):
    source, target = stack.database("postgresql"), stack.database("postgresql")
    names = ("broken", "child", "grandchild", "posts", "comments")
    for name in names:
        source.run(f"CREATE TABLE {name} (id int PRIMARY KEY, n int)", f"INSERT INTO {name} VALUES (1, 0)")
        target.run(f"CREATE TABLE {name} (id int PRIMARY KEY, n int)")
    for child, parent in (("child", "broken"), ("grandchild", "child"), ("comments", "posts")):
        target.run(f"ALTER TABLE {child} ADD FOREIGN KEY (id) REFERENCES {parent}")
    queries = [f"SELECT * FROM {name}" for name in names]
    with stack.following(source):
        sink = stack.sink(f"SOURCE {source.name}", target, "WITH (TAKE_OVER = TRUE)")
        sink.await_equal(source, target, *queries)
        target.run("ALTER TABLE broken DROP n")
        source.run("; ".join(f"INSERT INTO {name} VALUES (2, 0)" for name in names))
        sink.await_status("blocked", "broken")
        sink.await_equal(source, target, "SELECT * FROM posts", "SELECT * FROM comments")
        assert target.rows("SELECT * FROM grandchild") == [(1, 0)]
        target.run("ALTER TABLE broken ADD n int")
        sink.await_equal(source, target, *queries)


def test_new_task_finds_a_restore_that_later_writes_have_hidden(stack):
    source, target = stack.database("postgresql"), stack.database("postgresql")
    source.run("CREATE TABLE items (id int PRIMARY KEY, n int)", "INSERT INTO items SELECT n, 1 FROM generate_series(1, 200) n")
    with stack.following(source):
        sink = stack.sink(f"{source.name}.items", target)
        sink.await_equal(source, target, "SELECT * FROM items")
        source.run("INSERT INTO items SELECT n, 1 FROM generate_series(201, 300) n")
        sink.await_equal(source, target, "SELECT * FROM items")
        # The next whole check is then due in ten minutes.
        assert sink.differences() == {}
        stack.connect.put(f"{sink.path}/pause").raise_for_status()
        sink.await_pause()
        # The target is as if it had been restored just before the last insert.
        target.run("DELETE FROM items WHERE id BETWEEN 101 AND 200")
        stack.connect.post(f"{sink.path}/tasks/0/restart").raise_for_status()
        stack.connect.put(f"{sink.path}/resume").raise_for_status()
        sink.await_equal(source, target, "SELECT * FROM items")
