"""Installs the engine of a recipe and runs the recipe: `python examples/run.py spark`. Without a name, it runs all recipes.

Run it with the Python in which Odradek is installed. Engines go to ~/.cache/odradek/recipes, so that environment is not changed.
A recipe's requirements.txt lists every package, including the dependencies, and its jars.txt lists Maven coordinates.
"""

import argparse
import hashlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

EXAMPLES = Path(__file__).resolve().parent
RECIPES = sorted(path.parent.name for path in EXAMPLES.glob("*/recipe.py"))
CACHE = Path.home() / ".cache" / "odradek" / "recipes"
MAVEN = "https://repo.maven.apache.org/maven2"
# PyFlink has no wheel for Python 3.14, and its source does not build there. Only Python UDFs use the wheel's compiled modules.
PIP_OPTIONS = {"flink": ["--python-version", "3.12"]}
# Spark 4.1 is the latest release with an Iceberg runtime, and it does not run on Java 25.
SPARK_JAVA_VERSIONS = ("17", "21")


def install(name: str) -> Path:
    """Return the directory with the recipe's packages and jars, which are downloaded on first use."""
    requirements, jars = EXAMPLES / name / "requirements.txt", EXAMPLES / name / "jars.txt"
    lists = b"".join(path.read_bytes() for path in (requirements, jars) if path.exists())
    target = CACHE / f"{name}-{sys.implementation.cache_tag}-{hashlib.sha256(lists).hexdigest()[:12]}"
    if target.exists():
        return target
    CACHE.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=CACHE) as work:
        partial = Path(work, "engine")
        (partial / "jars").mkdir(parents=True)
        if requirements.exists():
            print(f"installing into {target}", flush=True)
            pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--no-compile", *PIP_OPTIONS.get(name, ())]
            subprocess.run([*pip, "--target", partial, "-r", requirements], check=True)
        for coordinates in jars.read_text().split() if jars.exists() else ():
            group, artifact, version = coordinates.split(":")
            file = f"{artifact}-{version}.jar"
            url = f"{MAVEN}/{group.replace('.', '/')}/{artifact}/{version}/{file}"
            with urllib.request.urlopen(url, timeout=120) as response:
                (partial / "jars" / file).write_bytes(response.read())
        partial.rename(target)
    return target


def spark_java_home() -> Path | None:
    """Find a Java that Spark supports: the one in JAVA_HOME, or one of the system's."""
    configured = [Path(os.environ["JAVA_HOME"])] if os.environ.get("JAVA_HOME") else []
    for home in (*configured, *sorted(Path("/usr/lib/jvm").glob("*"))):
        release = home / "release"
        version = re.search(r'^JAVA_VERSION="(\d+)', release.read_text(), re.MULTILINE) if release.exists() else None
        if version and version[1] in SPARK_JAVA_VERSIONS:
            return home
    return None


def run(name: str, part: str) -> bool:
    print(f"== {name}", flush=True)
    environment = dict(os.environ)
    if name == "spark":
        if (java_home := spark_java_home()) is None:
            print(f"Spark needs Java {' or '.join(SPARK_JAVA_VERSIONS)}; install one, and set JAVA_HOME to it", file=sys.stderr)
            return False
        environment["JAVA_HOME"] = str(java_home)
    elif (EXAMPLES / name / "jars.txt").exists() and shutil.which("java") is None:
        print("this recipe needs Java 25 on the PATH", file=sys.stderr)
        return False
    engine = install(name)
    environment |= {"PYTHONPATH": f"{engine}{os.pathsep}{EXAMPLES}", "RECIPE_JARS": str(engine / "jars")}
    scripts = sorted((EXAMPLES / name).glob(part))
    return bool(scripts) and all(subprocess.run([sys.executable, path], env=environment, check=False).returncode == 0 for path in scripts)


def main() -> int:
    parser = argparse.ArgumentParser(description="Run integration recipes.")
    parser.add_argument("names", nargs="*", metavar="RECIPE", help=f"{', '.join(RECIPES)}; default: all")
    parser.add_argument("--part", metavar="FILE", default="recipe*.py", help="only this script, such as recipe_database.py")
    options = parser.parse_args()
    names = options.names or RECIPES
    if unknown := set(names) - set(RECIPES):
        parser.error(f"unknown recipe {min(unknown)}; choose from {', '.join(RECIPES)}")
    failed = [name for name in names if not run(name, options.part)]
    print(f"failed: {', '.join(failed)}" if failed else f"passed: {', '.join(names)}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
