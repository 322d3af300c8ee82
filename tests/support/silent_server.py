"""A local server that accepts connections and never responds."""

import socket
from contextlib import contextmanager


@contextmanager
def silent_server():
    """Yield the port. The kernel completes the handshakes, and nothing reads the requests."""
    with socket.create_server(("127.0.0.1", 0), backlog=128) as listener:
        yield listener.getsockname()[1]
