#!/bin/sh
# Runs a throwaway PostgreSQL server on 127.0.0.1:5544 until Ctrl-C. It asks for no password, and keeps its files in data/postgres.
set -eu

# Debian and Ubuntu keep the server's programs off the PATH.
for directory in /usr/lib/postgresql/*/bin; do PATH=$PATH:$directory; done
if ! command -v initdb >/dev/null; then
  echo "error: PostgreSQL's initdb was not found; install the server package and add its programs to the PATH" >&2
  exit 1
fi

mkdir -p data/postgres
as_owner=
if [ "$(id -u)" = 0 ]; then
  # PostgreSQL does not run as root, which is the usual user in a container.
  chown nobody data/postgres
  as_owner="setpriv --reuid=nobody --regid=$(id -g nobody) --clear-groups"
fi

[ -e data/postgres/PG_VERSION ] || $as_owner initdb -D data/postgres -U postgres --auth=trust -E UTF8 --locale=C --no-sync >/dev/null
exec $as_owner postgres -D data/postgres -h 127.0.0.1 -p 5544 -k '' -c wal_level=logical
