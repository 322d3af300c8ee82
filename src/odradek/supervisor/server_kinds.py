"""The servers that can run alongside the nodes.

Each is a command, which its own process imports. The supervisor knows the commands' modules only by name.
"""

from __future__ import annotations

from importlib.util import find_spec
from typing import Final, final

from odradek.base.quick_dataclass import dataclass
from odradek.sql.libraries import LIBRARIES as SQL_LIBRARIES

# The SQL server's port for PostgreSQL clients. 5432 is left to the user's own database.
POSTGRES_PORT_DEFAULT: Final = 5433


@final
@dataclass(frozen=True, slots=True)
class ServerKind:
    """One kind of server. `name` is its option, `title` names it in messages, and `listener` names its port in errors.

    `options_module` has its `add_arguments`, and `runner` is the `module:function` that runs it. `ready_text` precedes its URL on the ready
    line, and `restarted_text` after a restart.
    """

    name: str
    title: str
    listener: str
    command: str
    port_default: int
    options_module: str
    runner: str
    ready_text: str
    restarted_text: str
    libraries: tuple[str, ...]

    def missing_libraries(self) -> list[str]:
        """The package extra with the server's name installs them."""
        return [name for name in self.libraries if find_spec(name) is None]


REGISTRY: Final = ServerKind(
    name="registry",
    title="registry",
    listener="schemas",
    command="registry",
    port_default=8081,
    options_module="odradek.cli.registry.run",
    runner="odradek.cli.registry.serving:run_registry",
    ready_text="schemas:",
    restarted_text="schemas are served",
    libraries=("starlette", "uvicorn"),
)
CONNECT: Final = ServerKind(
    name="connect",
    title="Connect worker",
    listener="connect",
    command="connect run",
    port_default=8083,
    options_module="odradek.cli.connect.run",
    runner="odradek.cli.connect.serving:run_worker",
    ready_text="Odradek moves data at",
    restarted_text="data is moved",
    libraries=("starlette", "uvicorn"),
)
SQL: Final = ServerKind(
    name="sql",
    title="SQL server",
    listener="sql",
    command="sql serve",
    port_default=8088,
    options_module="odradek.cli.sql.serve",
    runner="odradek.cli.sql.serving:run_server",
    ready_text="Odradek serves SQL at",
    restarted_text="SQL is served",
    libraries=SQL_LIBRARIES,
)
CONSOLE: Final = ServerKind(
    name="console",
    title="console",
    listener="console",
    command="console",
    port_default=8080,
    options_module="odradek.cli.console.run",
    runner="odradek.cli.console.serving:run_console",
    ready_text="Odradek console is ready at",
    restarted_text="the console is served",
    libraries=("starlette", "uvicorn", "jinja2", "httpx", "fastavro", "jsonschema"),
)
REST: Final = ServerKind(
    name="rest",
    title="REST proxy",
    listener="rest",
    command="rest",
    port_default=8082,
    options_module="odradek.cli.rest.run",
    runner="odradek.cli.rest.serving:run_proxy",
    ready_text="Odradek REST proxy is ready at",
    restarted_text="the REST proxy is served",
    libraries=("starlette", "uvicorn", "httptools", "msgspec", "fastavro", "jsonschema"),
)
# It has no port, so it is not among the `KINDS`.
BACKUP: Final = ServerKind(
    name="backup",
    title="backup service",
    listener="",
    command="backup run",
    port_default=0,
    options_module="odradek.cli.backup.run",
    runner="odradek.cli.backup.run:run_service",
    ready_text="Odradek backs up to",
    restarted_text="the backup is written",
    libraries=(),
)
# The SQL server and the console use the servers that precede them. The REST proxy uses only the registry.
KINDS: Final = (REGISTRY, CONNECT, SQL, CONSOLE, REST)
