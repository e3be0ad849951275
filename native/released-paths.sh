#!/bin/sh
# Keeps the paths in dist/ that a running daemon of an earlier release loads after its files were upgraded.
#
# Threads and self-contained modules lead to their new places. The other moved modules would bring a second copy of the
# engine into that daemon, so they ask for a restart instead.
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

needs_restart="
  backup/choose-parts backup/repository-destination backup/repository/open-repository backup/restore backup/serve
  backup/ssh-destination backup/streams backup/transfer/accounts disk/s3/credentials disk/s3/s3-client
  migration/bucket-run migration/listings migration/source monitoring/metrics/pool-metrics
  monitoring/status/closed-pool-report node/node-metrics objects/imports/imported-versions objects/imports/origins
  targets/destination targets/nats targets/replicator targets/webhook"
for module in $needs_restart; do
  forward "$module.js" daemon/needs-restart.js
done
