import json

from odradek.web.access.access import Access
from odradek.web.host import Host, HostSettings, hosting
from odradek.web.serving import ServerAddress

LOOPBACK = ServerAddress("127.0.0.1", 0)


def host_of(application, access=None, *, address=LOOPBACK, **settings):
    """The ASGI application, without a socket."""
    return Host(application, HostSettings(address=address, **settings), access or Access(), now_s=lambda: 0.0)


def hosted(application, access=None, **settings):
    return hosting(application, HostSettings(address=LOOPBACK, **settings), access or Access(), fast_path=application.at_once)


def users_file(directory, content):
    path = directory / "users.json"
    path.write_text(json.dumps(content))
    return path
