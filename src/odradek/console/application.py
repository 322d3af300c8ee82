"""The ASGI application. After `web.host`, a request passes: session, CSRF token, sign-in, read-only mode, effect and confirmation.

Forms are posted as JSON by static/console.js. The response is JSON with the next URL, or an HTML fragment to show in the form.
"""

from __future__ import annotations

import json
import logging
import re
import zlib
from collections import Counter
from contextlib import nullcontext
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Final, final
from urllib.parse import quote

from starlette.datastructures import MutableHeaders
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import JSONResponse, PlainTextResponse, RedirectResponse, Response
from starlette.routing import Mount, Route, Router, request_response
from starlette.staticfiles import StaticFiles
from starlette.types import Message, Receive, Scope, Send

from odradek.base.errors import OdradekError
from odradek.client import BrokerError, ClientError
from odradek.config.redaction import redacted_text
from odradek.console.errors import Failure, failure_of
from odradek.console.http.effects import Effect, fingerprint
from odradek.console.http.fields import Fields
from odradek.console.http.guards import RESPONSE_HEADERS
from odradek.console.http.page import Action, Change, Endpoint, Page, cluster_url
from odradek.console.http.prefix import PREFIX_KEY, without_prefix
from odradek.console.http.sessions import Sessions
from odradek.console.http.sign_in import SignIn, sign_in_page
from odradek.console.http.streaming import Stream
from odradek.console.http.submissions import Submissions
from odradek.console.navigation import AREAS, Area
from odradek.console.settings import OIDC_CALLBACK, ConsoleSettings
from odradek.security.client_identity import ANONYMOUS
from odradek.web.access.audit import Audit
from odradek.web.access.caller import Caller, Need
from odradek.web.host import attach_caller
from odradek.web.refusal import HttpRefusal

log = logging.getLogger("odradek.console")

# Each search, tail, export or query holds a few fetch responses.
USER_STREAMS_MAX: Final = 32
STREAMS_MAX: Final = 256
FIELDS_MAX: Final = 20_000
_SESSION_ID: Final = re.compile(r"[\w-]{43}", re.ASCII)


@final
class Console:
    def __init__(self, settings: ConsoleSettings, sessions: Sessions, audit: Audit) -> None:
        self._settings = settings
        self._sessions = sessions
        self._clusters = {cluster.name: cluster for cluster in settings.clusters}
        self._audit = audit
        self._submissions = Submissions()
        # By cluster and principal.
        self._streams: Counter[tuple[str, str]] = Counter()
        sign_in = SignIn(sessions)
        endpoints: list[tuple[Area | None, Endpoint]] = [
            *((None, endpoint) for endpoint in sign_in.endpoints),
            *((area, endpoint) for area in AREAS for routes in area.routes for endpoint in routes.endpoints),
            (None, Endpoint("GET", "/{rest:path}", view=_not_found)),
        ]
        self._router = Router(
            [
                Route("/", self._to_overview),
                Route("/c/{cluster}", self._to_overview),
                *(Route(path, PlainTextResponse("ok\n")) for path in ("/health", "/health/")),
                Route(OIDC_CALLBACK, partial(self._handle, None, sign_in.callback)),
                Mount("/static", StaticFiles(directory=Path(__file__).parent / "static")),
                *(Route(f"/c/{{cluster}}{one.path}", partial(self._handle, area, one), methods=[one.method]) for area, one in endpoints),
            ],
            # Those redirects would lose the prefix, and the scheme of a TLS proxy.
            redirect_slashes=False,
            default=request_response(partial(self._handle, None, Endpoint("GET", "", view=_not_found, is_public=True))),
        )

    def need(self, scope: Scope) -> Need:
        """Every endpoint requires a session unless it is declared public."""
        return Need.OWN_CHECK

    def problems(self) -> list[str]:
        """The console stays ready during an outage, which its pages explain."""
        return []

    async def reject(self, scope: Scope, receive: Receive, send: Send, refusal: HttpRefusal) -> None:
        await PlainTextResponse(f"{refusal.message}\n", refusal.status, RESPONSE_HEADERS | refusal.headers)(scope, receive, send)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def send_guarded(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                headers.update(RESPONSE_HEADERS)
                if scope["path"].startswith("/static/"):
                    headers["cache-control"] = "no-cache"
            await send(message)

        attach_caller(scope, Caller(ANONYMOUS, self._audit))
        try:
            scope = without_prefix(scope, self._settings.base_path)
        except Failure as failure:
            await PlainTextResponse(f"{failure}\n", failure.status)(scope, receive, send_guarded)
            return
        try:
            await self._router(scope, receive, send_guarded)
        except HTTPException as error:
            await PlainTextResponse(f"{error.detail}\n", error.status_code)(scope, receive, send_guarded)
        finally:
            self._streams -= Counter(scope.get("odradek.streams", ()))

    async def _to_overview(self, request: Request) -> Response:
        name = request.path_params.get("cluster", self._settings.clusters[0].name)
        return RedirectResponse(f"{request.scope[PREFIX_KEY]}/c/{quote(name, safe='')}/", 302)

    async def _handle(self, area: Area | None, endpoint: Endpoint, request: Request) -> Response:
        given = request.cookies.get(_cookie_name(request), "")
        request.state.session_id = given if _SESSION_ID.fullmatch(given) else self._sessions.new_id()
        request.state.is_secure = self._settings.tls is not None or request.headers.get("origin", "").startswith("https:")
        cluster = self._clusters.get(request.path_params.get("cluster", self._settings.clusters[0].name))
        frame = {
            "areas": AREAS,
            "area": area,
            "clusters": self._settings.clusters,
            "cluster_url": cluster_url,
            "is_read_only": self._settings.is_read_only,
            "csrf_token": self._sessions.csrf_token(request.state.session_id),
        }
        page = Page(request, cluster or self._settings.clusters[0], frame)
        page.route = endpoint.path
        try:
            if endpoint.safe_query is not None:
                page.safe_query = endpoint.safe_query(page.query)
            if cluster is None:
                raise Failure("Unknown cluster", "Choose one from the list of clusters.", status=404)
            response = await self._respond(page, endpoint)
        except OdradekError as error:
            response = _failed(page, await self._failure(page, error))
        except ClientDisconnect:
            return Response(status_code=400)
        except Exception:
            log.exception("a console page failed", extra={"path": request.scope["path"]})
            response = _failed(page, Failure("The console failed", "This is a bug. The console's log has the details.", status=500))
        if request.state.session_id != given:
            is_secure = request.state.is_secure
            response.set_cookie(
                _cookie_name(request), request.state.session_id, path=page.prefix or "/", httponly=True, samesite="lax", secure=is_secure
            )
        return response

    async def _failure(self, page: Page, error: OdradekError) -> Failure:
        if not isinstance(error, ClientError) or isinstance(error, BrokerError) or page.signed_in is None or page.access.rejection is None:
            return page.failure(error)
        # The password was changed or the token has expired, or the broker's certificate is not trusted.
        failure = Failure("Authentication to the cluster failed", page.access.rejection, status=403)
        await self._sessions.sign_out(page.request.state.session_id, page.cluster)
        page.signed_in = None
        return failure

    async def _respond(self, page: Page, endpoint: Endpoint) -> Response:
        request = page.request
        if endpoint.method == "POST":
            self._sessions.check_csrf(request.state.session_id, request.headers.get("x-csrf-token", ""))
        if not endpoint.is_public:
            page.signed_in = await self._sessions.access(request.state.session_id, page.cluster)
            if page.signed_in is None:
                if _wants_fragment(request):
                    raise Failure("You are signed out", "Reload the page to sign in.", status=401)
                return sign_in_page(page)
            page.caller.principal = page.access.principal
        if endpoint.method == "POST":
            page.form = await _read_form(request, endpoint.body_bytes_max)
            if page.signed_in is not None and page.access.interrupted.is_set():
                raise Failure("You were signed out during the upload", "Reload the page to sign in.", status=401)
        if endpoint.action is not None:
            return await self._act(page, endpoint.action)
        assert endpoint.view is not None
        response = await endpoint.view(page)
        if isinstance(response, Stream):
            self._count_stream(page)
        return response

    def _count_stream(self, page: Page) -> None:
        user = page.cluster.name, page.access.principal
        if self._streams[user] >= USER_STREAMS_MAX:
            raise Failure(f"You are already running {USER_STREAMS_MAX} searches, tails and queries", "Stop one of them.", status=429)
        if self._streams.total() >= STREAMS_MAX:
            raise Failure(f"The console is already running {STREAMS_MAX} searches, tails and queries", "Try again later.", status=429)
        self._streams[user] += 1
        page.request.scope["odradek.streams"] = [user]

    async def _act(self, page: Page, action: Action) -> Response:
        if page.form.is_draft:
            return JSONResponse({"command": action(page).command})
        page.check_writable()
        change = page.change = action(page)
        session_id, submission_id = page.request.state.session_id, page.request.headers.get("x-submission", "")
        # Two edits of one resource take turns, so that the second one notices the first.
        is_edit = bool(page.form.text("version"))
        async with self._submissions.lock((page.cluster.name, *change.audit)) if is_edit else nullcontext():
            return await self._submissions.once(session_id, submission_id, partial(self._submit, page, change))

    async def _submit(self, page: Page, change: Change) -> Response:
        effect = await _planned(page, change)
        confirm = change.confirm
        if effect is not None:
            reviewed = fingerprint([page.cluster.name, change.audit, change.command, effect.basis])
            if page.form.text("reviewed") != reviewed:
                is_outdated = "reviewed" in page.form
                status = HTTPStatus.CONFLICT if is_outdated else HTTPStatus.PRECONDITION_REQUIRED
                return page.render("parts/effect.html", status=status, effect=effect, reviewed=reviewed, is_outdated=is_outdated)
            confirm = effect.confirm or confirm
        if page.form.flag("review"):
            raise Failure("This change has no effect to review")
        # A page does not show the spaces around a name.
        if confirm is not None and ("confirm" not in page.form or page.form.text("confirm") != confirm.strip()):
            raise Failure("The name does not match", f"Type {confirm} to confirm.")
        return await self._run(page, change)

    async def _run(self, page: Page, change: Change) -> Response:
        is_allowed = True
        try:
            message = await change.run()
        except OdradekError as error:
            is_allowed = failure_of(error).status != 403
            raise
        finally:
            # A change that fails otherwise may have taken effect in part.
            page.caller.audit(*change.audit, allowed=is_allowed)
            page.access.monitor.invalidate()
        log.info("changed through the console", extra={"cluster": page.cluster.name, "user": page.access.user, "result": message})
        if change.revoked_user is not None:
            await self._sessions.sign_out_user(change.revoked_user, page.cluster)
        # The browser stores both until the next page shows them. A redacted command would not repeat the change, so it is omitted.
        command = change.command if redacted_text(change.command) == change.command else ""
        return JSONResponse({"message": redacted_text(message), "command": command, "location": change.next_url})


async def _planned(page: Page, change: Change) -> Effect | None:
    if change.plan is None:
        return None
    try:
        return await change.plan()
    except OdradekError as error:
        if failure_of(error).status == HTTPStatus.FORBIDDEN:
            page.caller.audit(*change.audit, allowed=False)
        raise


async def _not_found(page: Page) -> Response:
    raise Failure("Page not found", "Check the address, or choose a page from the navigation.", status=404)


def _cookie_name(request: Request) -> str:
    """Cookies ignore ports, so two consoles on one host need different names. So do nested prefixes."""
    prefix = request.scope[PREFIX_KEY]
    return f"odradek_console_{request.scope['server'][1]}" + (f"_{zlib.crc32(prefix.encode()):x}" if prefix else "")


def _wants_fragment(request: Request) -> bool:
    return request.method == "POST" or "x-fragment" in request.headers


def _failed(page: Page, failure: Failure) -> Response:
    return page.render("parts/failure.html" if _wants_fragment(page.request) else "error.html", status=failure.status, failure=failure)


async def _read_form(request: Request, bytes_max: int) -> Fields:
    """The body is a JSON list of name and value pairs."""
    body = bytearray()
    async for chunk in request.stream():
        body += chunk
        if len(body) > bytes_max:
            raise Failure(f"The form is larger than {bytes_max >> 10:,} KiB", "Use the command line for this.", status=413)
    try:
        pairs = [(name.encode().decode(), value.encode().decode()) for name, value in json.loads(body)]
    except ValueError, TypeError, AttributeError, RecursionError:
        raise Failure("The form is not valid") from None
    if len(pairs) > FIELDS_MAX:
        raise Failure(f"The form has more than {FIELDS_MAX:,} fields", status=413)
    return Fields(pairs, is_draft="x-draft" in request.headers)
