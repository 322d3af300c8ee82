"""The adapter for what CDC sources report as the offsets of three groups, rather than in a catalog topic.

Connectors without `table.catalog` have only these groups. The others write them too, for the readers of release 0.4.
`barrier` has the response to a barrier request as that release sends and expects it.
"""
