"""What an application knows at once is answered like everything else, also on connections that carry both."""

from __future__ import annotations

import asyncio

from starlette.requests import Request

from odradek.web.access.caller import Need
from odradek.web.application import JsonApplication, json_route
from tests.web.hosted import host_of, hosted


async def slow(request: Request) -> object:
    await asyncio.sleep(0.01)
    return {"slow": request.state.body.decode() if request.method == "POST" else ""}


async def known_by_route(_: Request) -> object:
    return "known"


def known(target: str, caller) -> bytes | None:
    return b'"known"' if target == "/known" else None


async def responses_to(application: JsonApplication, sent: bytes, count: int) -> list[tuple[dict[str, str], str]]:
    """Headers and body of each response; the status line is the header without a name."""
    async with hosted(application) as served:
        reader, writer = await asyncio.open_connection(served.host, served.port)
        writer.write(sent)
        found = []
        for _ in range(count):
            status, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().split("\r\n")[:-2]
            headers = {"": status, **dict(line.split(": ", 1) for line in lines)}
            found.append((headers, (await reader.readexactly(int(headers["content-length"]))).decode()))
        writer.close()
        return found


def test_responses_come_in_the_order_of_pipelined_requests_when_some_are_known_at_once() -> None:
    routes = [
        json_route("GET", "/slow", slow, Need.READ),
        json_route("POST", "/slow", slow, Need.WRITE),
        json_route("GET", "/known", known_by_route, Need.READ),
    ]
    application = JsonApplication(routes, known=known)
    post = b"POST /slow HTTP/1.1\r\nHost: localhost\r\nContent-Length: 23\r\n\r\nGET /known HTTP/1.1\r\n\r\n"
    get = b"GET /%s HTTP/1.1\r\nHost: localhost\r\n\r\n"

    found = asyncio.run(responses_to(application, get % b"known" + get % b"slow" + get % b"known" + post + get % b"known", 5))

    assert [body for _, body in found] == ['"known"', '{"slow":""}', '"known"', '{"slow":"GET /known HTTP/1.1\\r\\n\\r\\n"}', '"known"']


def test_response_known_at_once_has_the_headers_of_all_others() -> None:
    routed = JsonApplication([json_route("GET", "/slow", slow, Need.READ)], known=known)
    headers = b"HTTP/1.1\r\nHost: localhost\r\nAccept: application/json\r\nX-Request-ID: mine\r\n\r\n"

    (at_once, _), (other, _) = asyncio.run(responses_to(routed, b"GET /known " + headers + b"GET /slow " + headers, 2))

    unlike = {"date", "content-length"}
    assert {name: text for name, text in at_once.items() if name not in unlike} == {
        name: text for name, text in other.items() if name not in unlike
    }
    assert at_once["x-request-id"] == "mine"


def test_nothing_is_known_at_once_when_requests_are_counted_or_accept_something_else() -> None:
    application = JsonApplication([], known=known)

    assert host_of(application).answer(application.at_once, "/known", [(b"host", b"localhost")]) is not None
    assert host_of(application, requests_per_second=1).answer(application.at_once, "/known", [(b"host", b"localhost")]) is None
    assert host_of(application).answer(application.at_once, "/known", [(b"host", b"localhost"), (b"accept", b"text/html")]) is None
