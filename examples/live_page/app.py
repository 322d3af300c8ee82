"""A page on which visitors vote for ideas, and see the ranking change. With `odradek up --all` running:

odradek sql -f votes.sql
uvicorn app:app
"""

import json
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Annotated

from fastapi import Body, FastAPI, Header, Request
from fastapi.responses import FileResponse
from fastapi.sse import EventSourceResponse, ServerSentEvent
from pydantic import BaseModel

from odradek.client import Producer
from odradek.sql import subscribe

BOOTSTRAP = os.environ.get("BOOTSTRAP", "127.0.0.1:9092")
SQL_URL = os.environ.get("SQL_URL", "http://127.0.0.1:8088")


class Idea(BaseModel):
    idea: str
    votes: int


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[dict[str, Producer]]:
    async with Producer(BOOTSTRAP) as producer:
        yield {"producer": producer}


app = FastAPI(lifespan=lifespan)


@app.get("/")
async def page() -> FileResponse:
    return FileResponse(Path(__file__).with_name("index.html"))


@app.post("/votes", status_code=204)
async def vote(request: Request, idea: Annotated[str, Body(embed=True, min_length=1, max_length=100)]) -> None:
    await request.state.producer.send("votes", json.dumps({"idea": idea}))


@app.get("/ideas", response_class=EventSourceResponse)
async def ideas(last_event_id: Annotated[str | None, Header()] = None) -> AsyncIterator[ServerSentEvent]:
    """FastAPI cancels this when the visitor leaves, which closes the subscription. A browser that reconnects sends its last position."""
    async with subscribe(SQL_URL, "top_ideas", value=Idea, after=last_event_id) as batches:
        async for batch in batches:
            changed = [*batch.inserted, *(update.new for update in batch.updated)]
            yield ServerSentEvent(data={"reset": batch.is_snapshot, "removed": batch.deleted, "changed": changed}, id=batch.position)
