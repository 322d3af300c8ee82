"""The data flow of a cluster: which steps read and write which topics, and what each step dropped.

`services` reads the steps from each service's API, and `watcher` keeps the latest readings. `steps` adds what the brokers know, `graph`
selects what to draw, and `layout` places it. Those three are pure.
"""
