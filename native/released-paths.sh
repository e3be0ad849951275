#!/bin/sh
# Keeps the paths in dist/src that earlier releases name: their units, their keepers, and a daemon that still runs after
# its files were upgraded. In a checkout, the compiler has written many of these files already.
set -eu
cd "$(dirname "$0")/../dist"

provide() { # MODULE TEXT
  # The compiler writes a source map beside each module.
  [ ! -e "src/$1.js.map" ] || return 0
  mkdir -p "src/${1%/*}"
  printf '%s\n' "$2" >"src/$1.js"
}

forward() { # MODULE BUNDLE
  target=$(realpath -m --relative-to="src/${1%/*}" "bundle/$2.js")
  provide "$1" "#!/usr/bin/env node
export * from '$target';"
}

forward cli/main ostraka
chmod +x src/cli/main.js
forward admin/http/client client
forward daemon/main daemon
forward daemon/partition-main partition
forward daemon/s3-worker-main s3-worker
forward daemon/transfer-worker-main transfer-worker
forward index/sqlite/replica-worker replica-thread
forward admin/backups/key-thread key-thread
forward monitoring/alerts/smtp smtp
provide base/async/limit-imports ''

# A daemon passes its listening sockets only to a successor that has this file (src/pool/process/kept-listeners.ts).
provide process/kept-listeners ''
provide ../process/kept-listeners ''

# These modules would bring a second copy of the engine into that daemon, so they ask for a restart instead.
needs_restart="
  admin/access/policy-test admin/access/share admin/accounts/minio-archive admin/accounts/minio-import
  admin/backups/derive-key admin/backups/repository-access admin/buckets/bucket-access admin/client/cluster-superblock
  admin/doctor/examine admin/http/api-server admin/lost/from-backup admin/lost/lost-files admin/sso/provider-test
  backup/choose-parts backup/repository-destination backup/repository/open-repository backup/restore backup/serve
  backup/ssh-destination backup/streams backup/transfer/accounts base/net/http disk/s3/credentials disk/s3/s3-client
  frontend/console/api/limits frontend/console/screen frontend/console/server frontend/s3/hashing/hasher
  frontend/s3/http/certificates frontend/s3/policy/document frontend/s3/policy/minio frontend/s3/sso/code-flow
  frontend/s3/sso/provider-client frontend/s3/sso/trust migration/bucket-run migration/listings migration/source
  monitoring/metrics/pool-metrics monitoring/status/closed-pool-report node/node-metrics
  objects/imports/imported-versions objects/imports/origins pool/lifecycle/lifecycle-rules pool/members/inspect
  targets/destination targets/nats targets/replicator targets/webhook"
for module in $needs_restart; do
  errors=$(realpath -m --relative-to="src/${module%/*}" src/base/errors.js)
  provide "$module" "import { OperatingError } from './$errors';
throw new OperatingError('EPROTO', 'Ostraka was upgraded, and the running daemon cannot do this before \"ostraka restart\"');"
done
# That daemon has loaded its own class, which Node uses as long as the file exists.
provide base/errors ''
