"""Runs printed definitions in an embedded Flink cluster, and writes each relation's changes to a topic.

The arguments are folders with a file for each relation. Each folder is a job, which continues from its latest checkpoint.
"""

import os
import re
import sys
from pathlib import Path
from string import Template

from pyflink.common import Configuration
from pyflink.table import EnvironmentSettings, TableDescriptor, TableEnvironment

folders = [Path(name) for name in sys.argv[1:]]
os.environ |= {"JVM_ARGS": f"-Xmx1g -XX:TieredStopAtLevel=1 -Djava.io.tmpdir={folders[0].parent}", "FLINK_LOG_DIR": str(folders[0].parent)}
os.environ |= {"_python_worker_execution_mode": "process"}


def environment_of(folder):
    settings = {
        "pipeline.jars": ";".join(jar.as_uri() for jar in Path(os.environ["RECIPE_JARS"]).iterdir()),
        "parallelism.default": "1",
        "rest.bind-address": "127.0.0.1",
        "jobmanager.bind-host": "127.0.0.1",
        "restart-strategy.type": "none",
        # The results must not depend on it.
        "table.local-time-zone": "Europe/Berlin",
        "execution.checkpointing.interval": "2s",
        "execution.checkpointing.dir": (folder / "checkpoints").as_uri(),
        "execution.checkpointing.externalized-checkpoint-retention": "RETAIN_ON_CANCELLATION",
    }
    if checkpoints := list(folder.glob("checkpoints/*/chk-*/_metadata")):
        latest = max(checkpoints, key=lambda path: int(path.parent.name.removeprefix("chk-")))
        settings["execution.state-recovery.path"] = latest.parent.as_uri()
        print("restoring", latest.parent.name, flush=True)
    configuration = Configuration()
    for name, value in settings.items():
        configuration.set_string(name, value)
    return TableEnvironment.create(EnvironmentSettings.new_instance().in_streaming_mode().with_configuration(configuration).build())


def results_topic(topic, definition):
    """It has a record for each row that is added or retracted. The connection settings are those of the definition."""
    options = dict(re.findall(r"^  '(properties\..*?)' = '(.*)'", definition, re.MULTILINE))
    options |= {
        "topic": topic,
        "properties.transaction.timeout.ms": "900000",
        "sink.delivery-guarantee": "exactly-once",
        "sink.transactional-id-prefix": topic,
        "format": "debezium-json",
        "debezium-json.timestamp-format.standard": "ISO-8601",
    }
    descriptor = TableDescriptor.for_connector("kafka")
    for name, value in options.items():
        descriptor = descriptor.option(name, value)
    return descriptor.build()


def start(folder):
    tables = environment_of(folder)
    inserts = tables.create_statement_set()
    for file in sorted(folder.glob("*.sql")):
        definition = Template(file.read_text(encoding="utf-8")).safe_substitute(os.environ)
        for statement in definition.split(";\n\n"):
            tables.execute_sql(statement)
        inserts.add_insert(results_topic(f"results-{folder.name}-{file.stem}", definition), tables.from_path(file.stem))
    return inserts.execute()


for result in list(map(start, folders)):
    result.wait()
