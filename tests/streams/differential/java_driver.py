"""One JVM that runs cases in Kafka Streams' TopologyTestDriver.

The driver needs two jars that the other tests with Apache Kafka do not: Streams' test utilities, and RocksDB, which is the only
implementation of versioned stores and of the grace buffer. Maven fetches them once into a cache directory.
"""

import hashlib
import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from tests.support import reference_kafka
from tests.support.reference_kafka import KAFKA_VERSION, ReferenceFailure

SOURCES = sorted(Path(__file__).parent.glob("*.java"))
ARTIFACTS = (f"org.apache.kafka:kafka-streams-test-utils:{KAFKA_VERSION}", "org.rocksdb:rocksdbjni:10.1.3")
CACHE = Path.home() / ".cache" / "odradek" / "streams-test-driver" / KAFKA_VERSION


def missing_reason():
    """Fetch and compile what is missing. Return why the Java driver cannot run on this machine, or None."""
    if reason := reference_kafka.missing_reason():
        return reason
    if shutil.which("javac") is None or (shutil.which("mvn") is None and not (CACHE / "jars").exists()):
        return "the Java test driver needs javac and mvn on the path"
    try:
        _class_path()
    except ReferenceFailure as failure:
        return str(failure)
    return None


class JavaDriver:
    def __enter__(self):
        self._directory = tempfile.TemporaryDirectory(prefix="streams-differential-")
        directory = self._directory.name
        command = java_command("Differential", [f"{directory}/state"], directory)
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, encoding="utf-8")
        return self

    def __exit__(self, *_):
        self._process.kill()
        self._process.communicate()
        self._directory.cleanup()

    def run(self, case):
        self._process.stdin.write(json.dumps(case) + "\n")
        self._process.stdin.flush()
        line = self._process.stdout.readline()
        if not line:
            raise ReferenceFailure(f"the Java driver exited with status {self._process.wait()}")
        return json.loads(line)


def java_command(class_name, arguments, temporary_directory, log_level="OFF"):
    """The command that runs a Java program of this folder. RocksDB unpacks its library into `temporary_directory`."""
    options = ["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", f"-Djava.io.tmpdir={temporary_directory}"]
    command = reference_kafka.java_command(options, log_level, class_name, arguments)
    command[command.index("-cp") + 1] = _class_path()
    return command


def _class_path():
    command = reference_kafka.java_command([], "OFF", "Differential", [])
    libraries = f"{command[command.index('-cp') + 1]}:{CACHE / 'jars'}/*"
    _create_once(
        CACHE / "jars",
        lambda target: [["mvn", "-q", "-B", "dependency:copy", f"-Dartifact={name}", f"-DoutputDirectory={target}"] for name in ARTIFACTS],
    )
    classes = CACHE / f"classes-{hashlib.sha256(b''.join(source.read_bytes() for source in SOURCES)).hexdigest()[:16]}"
    _create_once(classes, lambda target: [["javac", "-proc:none", "-cp", libraries, "-d", str(target), *map(str, SOURCES)]])
    return f"{libraries}:{classes}"


def _create_once(directory, commands):
    """Run the commands that fill `directory` unless it exists. Concurrent callers are safe: the first rename wins."""
    if directory.exists():
        return
    CACHE.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=CACHE) as work:
        target = Path(work, "result")
        for command in commands(target):
            done = subprocess.run(command, cwd=work, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
            if done.returncode != 0:
                raise ReferenceFailure(f"{command[0]} failed: {done.stdout[-3000:]}{done.stderr[-3000:]}")
        try:
            os.rename(target, directory)
        except OSError:
            if not directory.exists():
                raise
