"""Runs in Superset's environment. It does what a user of its pages does, through its REST API, and records each outcome.

The first argument is a JSON object with the URI of each database, and the relations to chart in each. The second names the output file.
"""

import json
import sys
from pathlib import Path

from flask_migrate import upgrade
from superset.app import create_app

COUNT = {"expressionType": "SQL", "sqlExpression": "COUNT(*)", "label": "count"}
TOTAL = {"expressionType": "SIMPLE", "aggregate": "SUM", "column": {"column_name": "cents"}, "label": "total"}
GRAINS = ("PT1M", "PT1H", "P1D", "P1W", "P1M", "P3M", "P1Y")


def time_axis(grain):
    return {"columnType": "BASE_AXIS", "expressionType": "SQL", "sqlExpression": "paid", "label": "paid", "timeGrain": grain}


CHARTS = {
    "big number": {"metrics": [COUNT, TOTAL]},
    "pie": {"columns": ["item"], "metrics": [TOTAL], "orderby": [[TOTAL, False]]},
    "table": {"columns": ["id", "item", "cents"], "orderby": [["id", True]]},
    "filters": {
        "metrics": [TOTAL],
        "filters": [
            {"col": "item", "op": "IN", "val": ["tea", "jam"]},
            {"col": "item", "op": "ILIKE", "val": "%A%"},
            {"col": "paid", "op": "TEMPORAL_RANGE", "val": "2026-01-01 : 2026-04-01"},
        ],
    },
    "top series": {"columns": [time_axis("P1D"), "item"], "metrics": [TOTAL], "series_columns": ["item"], "series_limit": 2},
    **{f"line by {grain}": {"columns": [time_axis(grain)], "metrics": [TOTAL]} for grain in GRAINS},
}


class User:
    def __init__(self, application):
        self._client = application.test_client()
        self._client.post("/login/", data={"username": "admin", "password": "admin"})

    def call(self, path, body=None, **query):
        url = f"/api/v1/{path}"
        response = self._client.get(url, query_string=query) if body is None else self._client.post(url, json=body)
        if response.status_code >= 300:
            raise RuntimeError(f"{path}: {response.status_code} {response.get_data(as_text=True)[:600]}")
        return response.json

    def delete(self, path):
        assert self._client.delete(f"/api/v1/{path}").status_code == 200


def outcome(action):
    try:
        return action()
    except RuntimeError as error:
        return {"error": str(error)}


def rows_of_chart(user, dataset, query):
    body = {"datasource": {"id": dataset, "type": "table"}, "queries": [{**query, "row_limit": 1000}], "force": True}
    rows = user.call("chart/data", body)["result"][0]["data"]
    return rows if "orderby" in query else sorted(rows, key=json.dumps)


def use_relation(user, database, schema, name):
    def sql_lab():
        body = {"database_id": database, "schema": schema, "sql": f"SELECT item, cents FROM {name} ORDER BY id"}
        return user.call("sqllab/execute/", body)["data"]

    def columns():
        found = user.call(f"database/{database}/table_metadata/", name=name, schema=schema)["columns"]
        return sorted(column["name"] for column in found)

    listed = user.call(f"database/{database}/tables/", q=f"(schema_name:{schema})")["result"]
    outcomes = {
        "schema is listed": schema in user.call(f"database/{database}/schemas/")["result"],
        "is listed": name in [table["value"] for table in listed],
        "columns": outcome(columns),
        "SQL Lab": outcome(sql_lab),
    }
    dataset = user.call("dataset/", {"database": database, "schema": schema, "table_name": name})["id"]
    outcomes["filter values"] = outcome(lambda: sorted(user.call(f"datasource/table/{dataset}/column/item/values/")["result"], key=str))
    for chart, query in CHARTS.items():
        outcomes[chart] = outcome(lambda query=query: rows_of_chart(user, dataset, query))
    # With SQLite, Superset cannot have two datasets of one name.
    user.delete(f"dataset/{dataset}")
    return outcomes


def main():
    application = create_app()
    with application.app_context():
        from superset.extensions import appbuilder

        upgrade()
        appbuilder.add_permissions(update_perms=True)
        appbuilder.sm.sync_role_definitions()
        appbuilder.sm.add_user("admin", "admin", "admin", "admin@example.com", appbuilder.sm.find_role("Admin"), "admin")
    user = User(application)
    results = {}
    for label, (uri, relations) in json.loads(sys.argv[1]).items():
        database = user.call("database/", {"database_name": label, "sqlalchemy_uri": uri})["id"]
        for relation in relations:
            results[f"{label}: {relation}"] = outcome(lambda d=database, r=relation: use_relation(user, d, *r.split(".")))
    Path(sys.argv[2]).write_text(json.dumps(results))


if __name__ == "__main__":
    main()
