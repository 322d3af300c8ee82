"""The routes that sign a user in and out, with a password, a pasted token or an OpenID Connect provider."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final, final

from starlette.responses import JSONResponse, RedirectResponse, Response

from odradek.console.errors import Failure
from odradek.console.http.page import Endpoint, Page
from odradek.console.http.sessions import Sessions
from odradek.web.kafka_credentials import MECHANISMS, OAUTH, Credentials, password_mechanisms

if TYPE_CHECKING:
    from odradek.console.http.oidc import Grant, Provider

BODY_BYTES_MAX: Final = 64 << 10
URL_CHARACTERS_MAX: Final = 2_000


@final
class SignIn:
    """`endpoints` are relative to a cluster. `callback` has the same path for every cluster name, because the provider has to know it."""

    def __init__(self, sessions: Sessions) -> None:
        self._sessions = sessions
        views = {"/sign-in": self._with_form, "/sign-in/oidc": self._to_provider, "/sign-out": self._sign_out}
        self.endpoints = [Endpoint("POST", path, view, body_bytes_max=BODY_BYTES_MAX, is_public=True) for path, view in views.items()]
        self.callback = Endpoint("GET", "", self._from_provider, is_public=True)

    async def _with_form(self, page: Page) -> Response:
        if not page.cluster.requires_sign_in:
            raise Failure("This cluster has no authentication")
        mechanism = page.form.choice("mechanism", ("auto", *MECHANISMS))
        if mechanism == OAUTH:
            candidates = [Credentials(mechanism, "", page.form.required("token").strip())]
        else:
            mechanisms = password_mechanisms(page.cluster.client) if mechanism == "auto" else [mechanism]
            candidates = [Credentials(one, page.form.name("user"), page.form.required("password")) for one in mechanisms]
        with _auditing_failure(page, candidates[0].user or None):
            await self._sign_in(page, candidates)
        return JSONResponse({})

    async def _to_provider(self, page: Page) -> Response:
        request, next_url = page.request, page.form.exact("next")
        if not next_url.startswith(page.url()) or len(next_url) > URL_CHARACTERS_MAX:
            next_url = page.url()
        # The host has checked the origin, which unlike the Host header survives a reverse proxy.
        origin = request.headers.get("origin", f"{request.url.scheme}://{request.url.netloc}")[:URL_CHARACTERS_MAX]
        url = await self._provider(page).start(request.state.session_id, page.caller.address or "", origin + page.prefix, next_url)
        return JSONResponse({"location": url})

    async def _from_provider(self, page: Page) -> Response:
        with _auditing_failure(page, None):
            grant, next_url = await self._provider(page).finish(page.request.state.session_id, page.request.query_params)
            await self._sign_in(page, [Credentials(OAUTH, "", grant.access_token)], grant)
        page.request.state.is_secure |= grant.console_url.startswith("https:")
        return RedirectResponse(next_url, 303)

    def _provider(self, page: Page) -> Provider:
        if page.cluster.oidc is None or self._sessions.provider is None:
            raise Failure("Single sign-on is not configured for this cluster", status=404)
        return self._sessions.provider

    async def _sign_in(self, page: Page, candidates: Sequence[Credentials], grant: Grant | None = None) -> None:
        state, caller = page.request.state, page.caller
        state.session_id, access = await self._sessions.sign_in(state.session_id, page.cluster, candidates, caller.address or "", grant)
        caller.principal = access.principal
        caller.audit("AUTHENTICATE", "USER", access.user)

    async def _sign_out(self, page: Page) -> Response:
        location = None
        if (ended := await self._sessions.sign_out(page.request.state.session_id, page.cluster)) is not None:
            page.caller.principal = ended.access.principal
            page.caller.audit("SIGN_OUT", "USER", ended.access.user)
            if ended.grant is not None:
                location = await self._provider(page).sign_out(ended.grant)
        return JSONResponse({"location": location or page.url()})


def sign_in_page(page: Page) -> Response:
    # Showing this page is not a denial to record.
    page.caller.audited = False
    chosen = page.cluster.client.get("sasl.mechanism", "").upper()
    return page.render("sign_in.html", status=401, mechanisms=MECHANISMS, mechanism=OAUTH if chosen == OAUTH else "auto")


@contextmanager
def _auditing_failure(page: Page, user: str | None) -> Iterator[None]:
    try:
        yield
    except Failure as failure:
        if failure.status in (403, 429):
            page.caller.audit("AUTHENTICATE", "USER", user, allowed=False)
        raise
