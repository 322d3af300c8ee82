"""Installs the libraries of peers once, into the user's cache."""

from __future__ import annotations

import hashlib
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from benchmarks.brokers.odradek_install import NotMeasurable

CACHE: Final = Path.home() / ".cache" / "odradek"


def python_with(*requirements: str) -> str:
    """The interpreter of a virtual environment that has only these requirements."""
    environment = CACHE / re.sub(r"[^\w.]+", "-", " ".join(requirements))
    python, marker = str(environment / "bin" / "python"), environment / "complete"
    if not marker.exists():
        subprocess.run([sys.executable, "-m", "venv", "--clear", str(environment)], check=True)
        subprocess.run([python, "-I", "-m", "pip", "install", "--quiet", *requirements], check=True)
        marker.touch()
    return python


def maven_jars(artifacts: Sequence[str], *, is_transitive: bool) -> Path:
    """The directory with the jars of artifacts such as `GROUP:NAME:VERSION`. Raises NotMeasurable if Maven fails."""
    jars = CACHE / "benchmark-jars" / hashlib.sha256(repr((artifacts, is_transitive)).encode()).hexdigest()[:16]
    if jars.exists():
        return jars
    jars.parent.mkdir(parents=True, exist_ok=True)
    dependencies = "".join(
        f"<dependency><groupId>{group}</groupId><artifactId>{name}</artifactId><version>{version}</version></dependency>"
        for group, name, version in (artifact.split(":") for artifact in artifacts)
    )
    with tempfile.TemporaryDirectory(dir=jars.parent) as work:
        Path(work, "pom.xml").write_text(
            "<project><modelVersion>4.0.0</modelVersion><groupId>odradek.benchmarks</groupId><artifactId>peer</artifactId>"
            f"<version>1</version><packaging>pom</packaging><dependencies>{dependencies}</dependencies></project>"
        )
        options = [f"-DexcludeTransitive={str(not is_transitive).lower()}", f"-DoutputDirectory={work}/jars"]
        command = ["mvn", "-q", "-B", "dependency:copy-dependencies", *options]
        done = subprocess.run(command, cwd=work, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise NotMeasurable(f"Maven could not download {', '.join(artifacts)}: {done.stdout[-1000:]}")
        os.replace(Path(work, "jars"), jars)
    return jars
