#!/bin/sh
# Installs a checkout's npm packages if the lock file has changed.
set -eu
cd "$(dirname "$0")/.."

if [ node_modules/.package-lock.json -nt package-lock.json ]; then exit 0; fi
echo 'ostraka set-up: installing npm packages (npm ci)' >&2
# The packages' own scripts would compile SQLite twice, and nothing else needs them.
npm ci --ignore-scripts --include=dev --no-audit --no-fund >&2
touch node_modules/.package-lock.json
