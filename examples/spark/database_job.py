"""Reads each printed definition in the folder `definitions`, as a stream and as a batch. The argument is the parent of that folder."""

import json
import os
import runpy
import sys
from functools import reduce
from pathlib import Path

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as f

directory = Path(sys.argv[1])
spark = SparkSession.builder.config(
    map={
        "spark.master": "local[2]",
        "spark.driver.host": "127.0.0.1",
        "spark.driver.bindAddress": "127.0.0.1",
        "spark.driver.memory": "1g",
        "spark.driver.extraClassPath": os.environ["RECIPE_JARS"] + "/*",
        "spark.driver.extraJavaOptions": "-XX:TieredStopAtLevel=1",
        "spark.local.dir": str(directory / "spark"),
        "spark.log.level": "ERROR",
        "spark.ui.enabled": "false",
        "spark.ui.showConsoleProgress": "false",
        "spark.sql.shuffle.partitions": "1",
        # The results must not depend on it.
        "spark.sql.session.timeZone": "Europe/Berlin",
    }
).getOrCreate()
definitions = {file.stem: runpy.run_path(file) for file in sorted(directory.glob("definitions/*.py"))}
JSON = {
    "timeZone": "UTC",
    "ignoreNullFields": "false",
    "timestampFormat": "yyyy-MM-dd'T'HH:mm:ss.SSSSSSXXX",
    "timestampNTZFormat": "yyyy-MM-dd'T'HH:mm:ss.SSSSSS",
}


def as_json(rows, relation, *others):
    columns = [f.col("`" + name.replace("`", "``") + "`") for name in definitions[relation]["COLUMNS"]]
    return rows.select(f.lit(relation), f.to_json(f.struct(*columns), JSON), *others)


def save(changes, _):
    with (directory / "changes.jsonl").open("a") as file:
        file.writelines(json.dumps(change) + "\n" for change in changes.collect())


streams = [as_json(module["read_stream"](spark), name, module["KEY"], module["DELETED"]) for name, module in definitions.items()]
query = (
    reduce(DataFrame.union, streams)
    .writeStream.outputMode("update")
    .option("checkpointLocation", str(directory / "checkpoint"))
    .foreachBatch(save)
    .trigger(availableNow=True)
    .start()
)
query.awaitTermination()

batches = [as_json(module["read"](spark), name) for name, module in definitions.items()]
(directory / "rows.json").write_text(json.dumps(reduce(DataFrame.union, batches).collect()))
spark.stop()
