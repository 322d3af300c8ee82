"""`odradek sql`: the SQL shell, the server, and the runner of test scripts."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "query topics and process streams with SQL",
    verbs={
        "shell": Entry(
            "run statements; the default without a command",
            "odradek.cli.sql.shell",
            examples=('odradek sql shell -e "SELECT COUNT(*) FROM orders"', "odradek sql shell --server http://sql:8088 -f pipeline.sql"),
        ),
        "serve": Entry(
            "start a server with ksqlDB's API",
            "odradek.cli.sql.serve",
            examples=("odradek sql serve --postgres-port 5433", "odradek sql serve ksql-server.properties"),
        ),
        "definition": Entry(
            "print the Flink or Spark definition of a followed table or a view",
            "odradek.cli.sql.definition.run",
            examples=("odradek sql definition shop.orders --for flink", "odradek sql definition revenue --for spark --omit note"),
        ),
        "test": Entry(
            "run test scripts without a broker",
            "odradek.cli.sql.test",
            examples=("odradek sql test totals_test.sql", "odradek sql test totals_test.sql --functions functions"),
        ),
    },
    default_verb="shell",
)
