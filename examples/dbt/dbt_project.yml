name: shop
profile: odradek

flags:
  send_anonymous_usage_stats: false
  version_check: false

seeds:
  # A materialized view reads the seed, so dbt must recreate it instead of truncating it.
  +full_refresh: true
