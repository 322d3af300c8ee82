"""Client statistics, KIP-714 telemetry and OpenTelemetry tracing."""
