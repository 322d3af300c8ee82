"""What a route handler receives and returns.

A `Page` is one request by one user for one cluster. A handler that changes something only returns a `Change`; the application then checks
read-only mode, shows its effect, checks the confirmation, and runs it once. The same `Change` gives the equivalent command line while the
user fills in the form.
"""

from __future__ import annotations

import asyncio
import shlex
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any, Final, Literal, TypeVar, final
from urllib.parse import quote, urlencode

from starlette.requests import Request
from starlette.responses import Response

from odradek.base.errors import OdradekError
from odradek.client import AdminClient, BrokerError
from odradek.console.cluster.access import Access
from odradek.console.errors import Failure, failure_of
from odradek.console.http.denials import Audited, NeededAcl, acl_of_change, acl_of_page
from odradek.console.http.effects import Effect
from odradek.console.http.fields import Fields
from odradek.console.http.prefix import PREFIX_KEY
from odradek.console.http.streaming import Event, EventStream, Stream, encoded_events
from odradek.console.settings import ClusterSettings
from odradek.console.view.templates import render
from odradek.web.host import caller_of

BOOTSTRAP_DEFAULT: Final = "127.0.0.1:9092"
BODY_BYTES_MAX: Final = 2 << 20
ROWS_PER_PAGE: Final = 50
PANEL_WAIT_S: Final = 1.5
T = TypeVar("T")


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    """`run` makes the change and returns a sentence about it. The browser then opens `next_url`, or reloads the page.

    A destructive change sets `confirm` to the name that the user has to type. The sessions of `revoked_user` end after the change.
    `audit` has the operation, the resource type and the name for the audit log.

    `plan` is called before `run`, and raises an error if the change is impossible. If it returns an effect, the user sees that first,
    and `run` is called only after the user has agreed to an effect with the same basis.
    """

    command: str
    audit: Audited
    run: Callable[[], Awaitable[str]]
    plan: Callable[[], Awaitable[Effect | None]] | None = None
    next_url: str | None = None
    confirm: str | None = None
    revoked_user: str | None = None


@final
@dataclass(frozen=True, slots=True)
class Slice:
    """One page of a long list. `first` is the zero-based position of its first row."""

    rows: Sequence[Any]
    number: int
    first: int
    total: int

    @property
    def has_next(self) -> bool:
        return self.first + len(self.rows) < self.total


@final
class Page:
    """`frame` has the values that the layout needs. `form` is empty for a GET request.

    `safe_query` is set if the request's URL can have a secret. It has the parameters that links and the address bar may keep.
    """

    def __init__(self, request: Request, cluster: ClusterSettings, frame: Mapping[str, object]) -> None:
        self.request = request
        self.caller = caller_of(request)
        self.cluster = cluster
        self.prefix: str = request.scope[PREFIX_KEY]
        self.query = Fields(request.query_params.multi_items())
        self.form = Fields(())
        self.safe_query: Mapping[str, str] | None = None
        self.signed_in: Access | None = None
        self.route = ""
        self.change: Change | None = None
        self._frame = frame

    @property
    def access(self) -> Access:
        assert self.signed_in is not None, "only the sign-in and error pages have no access"
        return self.signed_in

    @property
    def admin(self) -> AdminClient:
        """The user's admin client. Its timeout is short for GET requests and long for others."""
        return self.access.admin if self.request.method == "GET" else self.access.patient_admin

    @property
    def panel_wait_s(self) -> float | None:
        """How long the page waits for one of its panels. A refresh runs in the background, so it waits for the service's own timeout."""
        return None if "x-refresh" in self.request.headers else PANEL_WAIT_S

    async def panel(self, service: str, reading: Awaitable[T]) -> T | Failure:
        """The data of one panel of a page that refreshes, or else a Failure for `ui.failure`."""
        try:
            return await asyncio.wait_for(reading, self.panel_wait_s)
        except OdradekError as error:
            return self.failure(error)
        except TimeoutError:
            return Failure(f"Waiting for {service}", status=HTTPStatus.ACCEPTED)

    def check_writable(self) -> None:
        """Raise Failure in read-only mode."""
        if self._frame["is_read_only"]:
            raise Failure("This console is read-only", "It was started with --read-only.", status=403)

    def url(self, /, *path: object, **query: object) -> str:
        """The URL of a page of this cluster. Empty parameters are omitted."""
        return self.prefix + cluster_url(self.cluster, *path, **query)

    def link(self, **changes: object) -> str:
        """The URL of this page with some parameters changed."""
        query = self.request.query_params if self.safe_query is None else self.safe_query
        return self.prefix + quote(self.request.scope["path"]) + _query_string({**query, **changes})

    def command(self, *words: object) -> str:
        """An `odradek` command line for this cluster."""
        cluster = self.cluster
        if cluster.context is not None:
            return command_line(*words, "--context", cluster.context)
        return command_line(*words, *(() if cluster.bootstrap == BOOTSTRAP_DEFAULT else ("-b", cluster.bootstrap)))

    def sliced(self, rows: Sequence[Any], size: int = ROWS_PER_PAGE) -> Slice:
        """The rows that the parameter `page` selects."""
        number = min(self.query.integer("page", 1) or 1, max(1, -(-len(rows) // size)))
        first = (number - 1) * size
        return Slice(rows[first : first + size], number, first, len(rows))

    def html(self, template: str, **values: object) -> str:
        return render(template, {**self._frame, "page": self, **values})

    def render(self, template: str, *, status: int = 200, **values: object) -> Response:
        # JSON in a record can hold lone surrogates.
        return Response(self.html(template, **values).encode(errors="backslashreplace"), status, media_type="text/html")

    def failure(self, error: OdradekError) -> Failure:
        """Describe an error for the user, and audit it if it is a denial."""
        failure = failure_of(error, self.command("doctor"))
        if isinstance(error, BrokerError) and self.signed_in is not None and (needed := self._needed_acl(error.code)):
            principal = self.access.principal
            command = self.command("acl", "create", "--principal", principal, *needed.options())
            failure = Failure(failure.title, needed.sentence(principal), status=failure.status, command=command)
        if failure.status == 403 and self.caller.audited is None:
            names = _query_string({name: self.query.exact(name) for name in ("id", "name", "subject", "topic")})
            self.caller.audit(self.request.method, "ROUTE", self.request.scope["path"] + names, allowed=False)
        return failure

    def _needed_acl(self, code: int) -> NeededAcl | None:
        if self.change is not None:
            return acl_of_change(code, self.change.audit)
        return acl_of_page(code, self.route, topic=self.request.path_params.get("topic", ""), group_id=self.query.exact("id"))

    def events(self, events: AsyncGenerator[Event]) -> Response:
        """Stream server-sent events."""
        chunks = encoded_events(events, lambda error: self.html("parts/failure.html", failure=self.failure(error)))
        return EventStream(chunks, self.access.interrupted, self.access.mailboxes)

    def download(self, chunks: AsyncGenerator[bytes], file_name: str) -> Response:
        headers = {"content-disposition": f"attachment; filename*=UTF-8''{quote(file_name, safe='')}"}
        return Stream(chunks, self.access.interrupted, "application/octet-stream", headers, self._rejected_download)

    def _rejected_download(self, error: OdradekError) -> Response:
        failure = self.failure(error)
        return self.render("parts/failure.html", status=failure.status, failure=failure)


View = Callable[[Page], Awaitable[Response]]
Action = Callable[[Page], Change]
QueryFilter = Callable[[Fields], Mapping[str, str]]


@final
@dataclass(frozen=True, slots=True)
class Endpoint:
    """Exactly one of `view` and `action` is set. A public endpoint needs no sign-in."""

    method: Literal["GET", "POST"]
    path: str
    view: View | None = None
    action: Action | None = None
    body_bytes_max: int = BODY_BYTES_MAX
    is_public: bool = False
    safe_query: QueryFilter | None = None


@final
@dataclass(frozen=True, slots=True)
class Routes:
    """The routes of one area. Paths are relative to the cluster."""

    endpoints: list[Endpoint] = field(default_factory=list)

    def get(self, path: str, safe_query: QueryFilter | None = None) -> Callable[[View], View]:
        """Register a page, a fragment or a stream. If its URL can have a secret, `safe_query` returns the parameters that have none."""
        return lambda view: self._add(view, Endpoint("GET", path, view=view, safe_query=safe_query))

    def post(self, path: str) -> Callable[[View], View]:
        """Register a form that changes nothing, such as a preview. It also works in read-only mode."""
        return lambda view: self._add(view, Endpoint("POST", path, view=view))

    def action(self, path: str, body_bytes_max: int = BODY_BYTES_MAX) -> Callable[[Action], Action]:
        """Register a form that changes something."""
        return lambda action: self._add(action, Endpoint("POST", path, action=action, body_bytes_max=body_bytes_max))

    def _add(self, handler: T, endpoint: Endpoint) -> T:
        self.endpoints.append(endpoint)
        return handler


def cluster_url(cluster: ClusterSettings, /, *path: object, **query: object) -> str:
    return "/c/" + "/".join(quote(str(part), safe="") for part in (cluster.name, *(path or ("",)))) + _query_string(query)


def _query_string(query: Mapping[str, object]) -> str:
    given = {name: value for name, value in query.items() if value is not None and value != ""}
    return f"?{urlencode(given)}" if given else ""


def command_line(*words: object) -> str:
    """An `odradek` command line, quoted for a POSIX shell."""
    return shlex.join(["odradek", *map(str, words)])


def option(name: str, value: object) -> list[str]:
    """The words of an option, or none if it has no value."""
    if value is None or value == "":
        return []
    return [f"{name}={value}"] if str(value).startswith("-") else [name, str(value)]
