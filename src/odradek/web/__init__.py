"""The HTTP layer shared by all servers: JSON bodies, uniform errors, limits, authentication, TLS and graceful shutdown."""
