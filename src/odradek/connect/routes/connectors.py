"""The `/connectors` routes: create, read, update, delete, pause, resume, stop and restart connectors."""

from __future__ import annotations

from contextlib import suppress
from typing import final

from starlette.requests import Request

from odradek.base.json_value import compact_json
from odradek.connect.core.configs import TargetState, TaskId
from odradek.connect.core.owners import APPROVER, OWNER, public
from odradek.connect.routes.databases import DatabaseRoutes
from odradek.connect.routes.route import Endpoint, body_of, config_in, texts_in
from odradek.connect.worker.connectors import NAME, Connectors
from odradek.web.access.caller import Need, principal_of
from odradek.web.application import Reply
from odradek.web.host import caller_of
from odradek.web.paths import quoted_segment
from odradek.web.query import flag, whole_number
from odradek.web.refusal import HttpRefusal


@final
class ConnectorRoutes:
    """The response bodies and status codes match Kafka 4.3."""

    def __init__(self, connectors: Connectors, databases: DatabaseRoutes) -> None:
        self._connectors, self._databases = connectors, databases

    def routes(self) -> list[Endpoint]:
        one = "/connectors/{connector:segment}"
        return [
            Endpoint("GET", "/connectors", self.all, Need.READ),
            Endpoint("POST", "/connectors", self.create, Need.WRITE, is_costly=True),
            Endpoint("GET", one, self.info, Need.READ),
            Endpoint("DELETE", one, self.delete, Need.WRITE),
            Endpoint("GET", f"{one}/config", self.config, Need.READ),
            Endpoint("PUT", f"{one}/config", self.put_config, Need.WRITE, is_costly=True, creates=True),
            Endpoint("PATCH", f"{one}/config", self.patch_config, Need.WRITE, is_costly=True),
            Endpoint("GET", f"{one}/status", self.status, Need.READ),
            Endpoint("PUT", f"{one}/pause", self.pause, Need.WRITE),
            Endpoint("PUT", f"{one}/resume", self.resume, Need.WRITE),
            Endpoint("PUT", f"{one}/stop", self.stop, Need.WRITE),
            Endpoint("POST", f"{one}/restart", self.restart, Need.WRITE),
            Endpoint("GET", f"{one}/tasks", self.tasks, Need.READ),
            Endpoint("GET", f"{one}/tasks/{{task}}/status", self.task_status, Need.READ),
            Endpoint("POST", f"{one}/tasks/{{task}}/restart", self.restart_task, Need.WRITE),
            # Odradek's extensions.
            Endpoint("GET", f"{one}/applied", self.applied, Need.READ),
            Endpoint("GET", f"{one}/owner", self.owner, Need.READ),
        ]

    async def all(self, request: Request) -> object:
        expanded = request.query_params.getlist("expand")
        if not expanded:
            return self._connectors.names(caller_of(request))
        if "status" in expanded:
            await self._connectors.settled(self._connectors.names(caller_of(request)))
        found: dict[str, object] = {}
        for name in self._connectors.names(caller_of(request)):
            # Omit a connector that has no status yet, because clients expect every expansion that they requested.
            with suppress(HttpRefusal):
                status = {"status": self._connectors.status(name)} if "status" in expanded else {}
                found[name] = {**status, **({"info": self._connectors.info(name)} if "info" in expanded else {})}
                if (view := self._connectors.view(name, caller_of(request))) is not None:
                    found[name] = view.response(found[name])
        return found

    async def create(self, request: Request) -> object:
        body = body_of(request)
        if unknown := body.keys() - {"name", "config", "initial_state"}:
            raise HttpRefusal(400, f"the request has an unknown field {sorted(unknown)[0]}; the fields are name, config and initial_state")
        if "config" not in body:
            raise HttpRefusal(400, "the request has no config, the settings of the connector")
        config = texts_in(body["config"])
        name = str(body.get("name") or config.get(NAME) or "").strip()
        if not name:
            raise HttpRefusal(400, "the request has no name for the connector")
        initial = _initial(body.get("initial_state"))
        await self._connectors.put(name, config, caller_of(request), initial=initial, is_new_only=True)
        return self._created(name)

    def _created(self, name: str) -> Reply:
        return Reply(compact_json(self._connectors.info(name)), 201, {"Location": f"/connectors/{quoted_segment(name)}"})

    async def info(self, request: Request) -> object:
        return self._connectors.info(request.path_params["connector"])

    async def delete(self, request: Request) -> object:
        if flag(request, "purge"):
            return await self._databases.purge(request)
        await self._connectors.delete(request.path_params["connector"])
        return Reply(status=204)

    async def config(self, request: Request) -> object:
        return public(self._connectors.config(request.path_params["connector"]))

    async def owner(self, request: Request) -> object:
        config = self._connectors.config(request.path_params["connector"])
        return {"owner": principal_of(config.get(OWNER)), "approver": principal_of(config.get(APPROVER))}

    async def applied(self, request: Request) -> object:
        return {"applied": await self._connectors.is_applied(request.path_params["connector"])}

    async def put_config(self, request: Request) -> object:
        name = request.path_params["connector"]
        is_new = await self._connectors.put(name, texts_in(body_of(request)), caller_of(request))
        return self._created(name) if is_new else self._connectors.info(name)

    async def patch_config(self, request: Request) -> object:
        name = request.path_params["connector"]
        await self._connectors.patch(name, config_in(body_of(request), may_remove=True), caller_of(request))
        return self._connectors.info(name)

    async def status(self, request: Request) -> object:
        return await self._connectors.first_status(request.path_params["connector"])

    async def pause(self, request: Request) -> object:
        await self._connectors.target(request.path_params["connector"], TargetState.PAUSED)
        return Reply(status=202)

    async def resume(self, request: Request) -> object:
        await self._connectors.target(request.path_params["connector"], TargetState.STARTED)
        return Reply(status=202)

    async def stop(self, request: Request) -> object:
        await self._connectors.target(request.path_params["connector"], TargetState.STOPPED)
        return Reply(status=204)

    async def restart(self, request: Request) -> object:
        name = request.path_params["connector"]
        planned = await self._connectors.restart(
            name, includes_tasks=flag(request, "includeTasks"), only_failed=flag(request, "onlyFailed")
        )
        return Reply(status=204) if planned is None else Reply(compact_json(planned), 202)

    async def tasks(self, request: Request) -> object:
        name = request.path_params["connector"]
        self._connectors.config(name)
        configs = self._connectors.store.state.configs
        return [{"id": {"connector": name, "task": one.task}, "config": public(configs.tasks[one])} for one in configs.tasks_of(name)]

    async def task_status(self, request: Request) -> object:
        return self._connectors.task_status(_task_in(request))

    async def restart_task(self, request: Request) -> object:
        self._connectors.restart_task(_task_in(request))
        return Reply(status=204)


def _task_in(request: Request) -> TaskId:
    return TaskId(request.path_params["connector"], whole_number(request.path_params["task"]))


def _initial(value: object) -> TargetState | None:
    if value is None:
        return None
    wanted = str(value).upper()
    try:
        return TargetState.STARTED if wanted == "RUNNING" else TargetState(wanted)
    except ValueError:
        raise HttpRefusal(400, f"initial_state is {value}, but must be RUNNING, PAUSED or STOPPED") from None
