"""The web console: server-rendered pages for any Kafka cluster and its services.

`http` has the request handling that every page shares, `cluster` the connections and the sampled history, `records` the record search,
`flow` the data flow, `view` the rendering, and `pages` one module per area. To add a page, add a module with `routes` to `pages`, its
templates, and an entry to `navigation.AREAS`.
"""
