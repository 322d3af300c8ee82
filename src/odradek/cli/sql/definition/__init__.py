"""`odradek sql definition`: prints what Flink or Spark needs to read a followed table or a view. Only `run` does I/O."""
