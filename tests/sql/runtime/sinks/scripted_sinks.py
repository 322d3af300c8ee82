"""A scripted Connect worker that also has sink connectors. They copy nothing, and report what a test gives them."""

from odradek.changes.catalog import CatalogSource
from tests.sql.runtime.databases.scripted_connect import ScriptedConnect


def identity_of(database):
    """All host names lead to one server."""
    return f"postgresql 7001 {sum(database.encode())} {database}"


class ScriptedSinks(ScriptedConnect):
    def __init__(self, bootstrap, producer):
        super().__init__(bootstrap, producer)
        self.sinks, self.paused, self.requests = {}, set(), []
        self._next_states = []
        self.reset()

    def reset(self):
        self.problems, self.failures, self.sink_problems = [], {}, []
        self.sink_task = {"id": 0, "state": "RUNNING"}
        self.copy = {"phase": "streaming", "staleness_seconds": 1.234}
        # The states that the next job reports, one for each request.
        self.job_states, self.job_tables = ["running", "done"], []

    def respond(self, method, path, query, body):
        if path == ["connectors"]:
            return 200, [*self.connectors, *self.sinks]
        if "copy.id" not in (body or {}) and "-sink-" not in "".join(path[1:2]):
            status, response = super().respond(method, path, query, body)
            if (method, path[-1], status) == ("PUT", "config", 200):
                prefix = body["topic.prefix"]
                identity = identity_of(body["database.dbname"])
                self.publish(prefix, CatalogSource(path[1], "postgresql", f"{prefix}.transaction", "UTC", identity))
            return status, response
        self.requests.append((method, *path[2:]))
        if method in self.failures:
            return self.failures.pop(method), {"message": f"it failed for {body}"}
        if path[-1] == "check":
            return 200, self._checked(body)
        return self._respond_for_sink(path[1], (method, *path[2:]), body)

    def _checked(self, config):
        is_database = config["connector.class"] == "debezium-jdbc-sink"
        identity = identity_of(config["connection.url"].rpartition("/")[2]) if is_database else ""
        tables = [f"{config.get('copy.schema', 'public')}.{config.get('copy.name', 'copy')}"]
        effects = [{"problem": f"It creates {tables[0]}", "remedy": ""}]
        return {"problems": self.sink_problems, "warnings": [], "effects": effects, "tables": tables, "identity": identity}

    def _respond_for_sink(self, name, action, body):
        if action == ("PUT", "config"):
            self.sinks[name] = body
            return 200, {}
        if name not in self.sinks:
            return 404, {"message": "not found"}
        if action == ("DELETE",):
            del self.sinks[name]
            return 200, {"remaining": []}
        if action == ("PUT", "pause"):
            self.paused.add(name)
        if action == ("PUT", "resume"):
            self.paused.discard(name)
        if action[:2] == ("POST", "copy"):
            self.copy["job"] = {"id": "7", "kind": action[2], "state": "waiting", "tables": self.job_tables}
            self._next_states = list(self.job_states)
            return 202, {"id": "7"}
        if action == ("GET", "copy") and self._next_states:
            self.copy["job"]["state"] = self._next_states.pop(0)
        status = {"connector": {"state": "PAUSED" if name in self.paused else "RUNNING"}, "tasks": [self.sink_task]}
        return 200, {"config": self.sinks[name], "status": status, "copy": self.copy}.get(action[1], {})
