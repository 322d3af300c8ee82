"""OpenSearch itself, from Maven Central, as a server for tests: never a dependency of the product.

The jars of one fixed version lie in a cache of our own, which Maven fills once. `java/SearchNode.java` runs a node on a free port of the
loopback address, and ends with its standard input, so that none stays behind. A machine without Java 25 or Maven has no such server;
`missing_reason` says why, and a test skips with it.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import tempfile
from functools import cache
from pathlib import Path
from typing import Final, Self

VERSION: Final = "3.9.0"
_SOURCE: Final = Path(__file__).with_name("java") / "SearchNode.java"
_ARTIFACTS: Final = (
    ("org.opensearch", "opensearch", VERSION),
    ("org.opensearch.plugin", "transport-netty4-client", VERSION),
    ("org.opensearch.plugin", "analysis-common", VERSION),
    ("org.apache.logging.log4j", "log4j-core", "2.26.1"),
)
# A node of a test lives for seconds: the quick compiler and the plain collector start it with half the processor time.
_JAVA: Final = ("java", "-Xms256m", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData")


class SearchFailure(Exception):
    """The server could not be fetched or started."""


@cache
def missing_reason() -> str | None:
    """Why there is no OpenSearch on this machine, or None where there is one."""
    if _home().exists():
        return None if shutil.which("java") else "there is no java on the path"
    for tool in ("java", "javac", "mvn"):
        if shutil.which(tool) is None:
            return f"there is no {tool} on the path to bring OpenSearch"
    try:
        _fetch()
    except SearchFailure as failure:
        return str(failure)
    return None


def _project() -> str:
    dependencies = "".join(
        f"<dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId><version>{version}</version></dependency>"
        for group, artifact, version in _ARTIFACTS
    )
    return (
        "<project><modelVersion>4.0.0</modelVersion><groupId>odradek.tests</groupId><artifactId>search</artifactId>"
        f"<version>1</version><packaging>pom</packaging><dependencies>{dependencies}</dependencies></project>"
    )


def _home() -> Path:
    """Other artifacts or another programme are another directory."""
    digest = hashlib.sha256(_project().encode() + _SOURCE.read_bytes()).hexdigest()[:8]
    return Path.home() / ".cache" / "odradek" / "opensearch" / f"{VERSION}-{digest}"


def _fetch() -> None:
    """Jars and classes into the cache. Safe when several processes do it at one time: the first rename wins."""
    _home().parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=_home().parent) as work:
        Path(work, "pom.xml").write_text(_project())
        _run(["mvn", "-q", "-B", "dependency:copy-dependencies", f"-DoutputDirectory={work}/made/jars"], work)
        _run(["javac", "-cp", f"{work}/made/jars/*", "-d", f"{work}/made/classes", str(_SOURCE)], work)
        if not _home().exists():
            os.replace(Path(work, "made"), _home())


def _run(command: list[str], directory: str) -> None:
    done = subprocess.run(command, cwd=directory, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise SearchFailure(f"OpenSearch {VERSION} could not be made ready: {(done.stdout + done.stderr)[-2000:]}")


class SearchNode:
    """`with SearchNode(directory) as node:`, with its data in that directory."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def __enter__(self) -> Self:
        """Raises SearchFailure with the end of the log when the node does not come up."""
        path = f"{_home()}/jars/*:{_home()}/classes"
        log = self._directory / "search.log"
        with log.open("w") as errors:
            self._process = subprocess.Popen(
                [*_JAVA, f"-Dopensearch.path.home={self._directory}", "-cp", path, "SearchNode", str(self._directory)],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, text=True,
            )  # fmt: skip
        assert self._process.stdout is not None, "it was asked for"
        for line in self._process.stdout:
            if line.startswith("port "):
                self.url = f"http://127.0.0.1:{line.split()[1]}"
                return self
        self.__exit__()
        raise SearchFailure(f"OpenSearch did not start: {log.read_text(errors='replace')[-3000:]}")

    def __exit__(self, *reason: object) -> None:
        assert self._process.stdin is not None, "it was asked for"
        self._process.stdin.close()
        try:
            self._process.wait(timeout=20)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        assert self._process.stdout is not None, "it was asked for"
        self._process.stdout.close()
