#!/bin/sh
# Builds all JavaScript that the program runs: the bundles of its entry points, and the console. It needs only esbuild.
#
# Usage: bundle.sh [if-changed]
set -eu
cd "$(dirname "$0")/.."

written_last=dist/web/sign-in.js
if [ "${1:-}" = if-changed ] && [ -f "$written_last" ]; then
  changed=$(find src package*.json -type f ! -name '*.md' -newer "$written_last" -print -quit)
  [ -n "$changed" ] || exit 0
fi

# npm may put esbuild inside this package or next to it.
esbuild=$(node -p 'require.resolve("esbuild/bin/esbuild")')
"$esbuild" src/packaging/bundle.ts --bundle --packages=external --platform=node --format=esm --log-level=warning \
  --outfile=dist/bundler.js
node dist/bundler.js
sh src/web/build.sh
