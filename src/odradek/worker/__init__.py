"""Runs `Consumer.process` as a service. Users import `Worker` from `odradek.client`; it is defined here because it serves HTTP."""
