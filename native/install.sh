#!/bin/sh
# Builds the package where npm installed it. npm runs this script through ../binding.gyp. It installs no system
# packages.
#
# Usage: install.sh [check]
# With "check", it only reports missing system packages.
set -eu
cd "$(dirname "$0")/.."

. native/requirements.sh
need_for_build
if [ -n "$packages" ]; then
  printf '\nostraka cannot be built: %s\n\n' "$(explain_missing)" >&2
  exit 1
fi
[ "${1:-}" != check ] || exit 0
# "npx ostraka" runs this script in a checkout too, where the set-up has already built everything.
if [ "${npm_command:-}" = exec ] && [ -f dist/.built ]; then exit 0; fi

# The outer make's settings would apply to the builds of the native modules too.
unset MAKEFLAGS MAKELEVEL MFLAGS
sh native/sqlite.sh installed
sh native/build.sh
# Development checks the types. Their declarations are not installed here.
node "$(node -p 'require.resolve("typescript/bin/tsc")')" -p . --noCheck --types null --incremental false --tsBuildInfoFile null
sh src/web/build.sh
sh native/released-paths.sh
chmod +x dist/src/cli/main.js
sh native/commit.sh >dist/commit
