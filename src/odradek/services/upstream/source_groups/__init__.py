"""The adapter between a CDC source's catalog and the consumer groups that report the same state.

`writer` derives the groups from the catalog's records, and `reader` presents them as such records. They serve the readers that may not
read a catalog topic, and the connectors that have none. Only assembly code imports this package.
"""
