"""The sink and source connectors for S3 and compatible object stores."""
