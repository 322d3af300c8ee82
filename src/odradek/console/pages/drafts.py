"""The routes through which static/drafts.js saves and restores a form's text."""

from __future__ import annotations

from typing import Final

from starlette.responses import JSONResponse, Response

from odradek.console.cluster.drafts import Draft
from odradek.console.errors import Failure
from odradek.console.http.page import Page, Routes

routes: Final = Routes()

ID_CHARACTERS_MAX: Final = 64


@routes.post("/draft/save")
async def save_draft(page: Page) -> Response:
    draft_id = page.form.required("id")
    if len(draft_id) > ID_CHARACTERS_MAX:
        raise Failure("The draft's id is invalid")
    draft = Draft(page.form.required_integer("version"), page.form.exact("text"))
    page.access.drafts.save(page.request.state.session_id, draft_id, draft)
    return Response(status_code=204)


@routes.post("/draft/read")
async def read_draft(page: Page) -> Response:
    draft = page.access.drafts.get(page.request.state.session_id, page.form.required("id")) or Draft(0, "")
    return JSONResponse(draft._asdict())
