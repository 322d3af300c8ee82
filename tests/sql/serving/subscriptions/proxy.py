"""A TCP proxy on loopback that a test can point at other servers, and that cuts connections."""

import asyncio
import socket
import threading
from contextlib import contextmanager, suppress
from urllib.parse import urlsplit


class Proxy:
    """Each connection goes to the URL that `choose_target` returns, and is cut after the response bytes of `choose_limit`."""

    def __init__(self, choose_target, choose_limit):
        self.choose_target, self.choose_limit = choose_target, choose_limit
        # If this function is true for the bytes of a request, the server gets them, and the connection is cut instead of the response.
        self.loses_response = None
        self.connection_count = 0
        self.loop = asyncio.new_event_loop()
        self.open_writers = set()

    def cut(self):
        async def abort():
            for writer in self.open_writers:
                writer.transport.abort()

        asyncio.run_coroutine_threadsafe(abort(), self.loop).result()

    async def serve(self, reader, writer):
        self.connection_count += 1
        self.open_writers.add(writer)
        try:
            with suppress(OSError, asyncio.CancelledError):
                await self._relay(reader, writer)
        finally:
            self.open_writers.discard(writer)
            writer.close()

    async def _relay(self, reader, writer):
        target_reader, target_writer = await asyncio.open_connection("127.0.0.1", urlsplit(self.choose_target()).port)
        is_doomed = False

        def passes_request(data):
            nonlocal is_doomed
            loses_response = self.loses_response
            is_doomed = is_doomed or (loses_response is not None and loses_response(data))
            return True

        requests = _copy(reader, target_writer, None, passes_request)
        copies = [requests, _copy(target_reader, writer, self.choose_limit(), lambda _: not is_doomed)]
        tasks = list(map(asyncio.create_task, copies))
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            target_writer.close()
            for task in tasks:
                task.cancel()


async def _copy(reader, writer, left_bytes, passes):
    with suppress(OSError):
        while left_bytes != 0 and (data := await reader.read(min(left_bytes or 65_536, 65_536))) and passes(data):
            writer.write(data)
            await writer.drain()
            left_bytes = left_bytes and left_bytes - len(data)


@contextmanager
def running_proxy(choose_target, choose_limit=lambda: None):
    proxy, stop = Proxy(choose_target, choose_limit), asyncio.Event()
    listener = socket.create_server(("127.0.0.1", 0))
    proxy.url = f"http://127.0.0.1:{listener.getsockname()[1]}"

    def run():
        with asyncio.Runner(loop_factory=lambda: proxy.loop) as runner:
            server = runner.run(asyncio.start_server(proxy.serve, sock=listener))
            runner.run(stop.wait())
            server.close()

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    try:
        yield proxy
    finally:
        proxy.loop.call_soon_threadsafe(stop.set)
        thread.join()
