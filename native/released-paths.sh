#!/bin/sh
# Keeps the paths in dist/ that a running daemon of an earlier release loads after its files were upgraded.
#
# Only threads and self-contained modules are listed. Any other module would bring a second copy of the engine into that
# daemon, so such a feature waits for "ostraka restart".
set -eu
cd "$(dirname "$0")/../dist/src"

forward() { # OLD NEW
  folder=$(dirname "$1")
  mkdir -p "$folder"
  target=$(realpath -e --relative-to="$folder" "$2")
  echo "export * from '$target';" >"$1"
}

forward index/sqlite/replica-worker.js metadata/index/sqlite/replica-worker.js
forward monitoring/alerts/smtp.js admin/monitoring/alerts/smtp.js
