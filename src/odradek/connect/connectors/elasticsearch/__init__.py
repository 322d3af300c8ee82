"""The sink connector for Elasticsearch and OpenSearch."""
