#!/bin/sh
# Compiles a checkout's TypeScript into dist/ if its sources have changed.
set -eu
cd "$(dirname "$0")/.."

# The stamp file holds a checksum of the list of sources, so that the output of a deleted source is removed too.
sources=$(find src test -name '*.ts' -o -name '*.tsx' -o -name '*.css' | LC_ALL=C sort | cksum)
if [ "$(cat dist/.built 2>/dev/null || true)" != "$sources" ]; then
  rm -rf dist
fi
if ! [ -f dist/.built ] || [ -n "$(find src test tsconfig.json package-lock.json -newer dist/.built -type f -print -quit)" ]; then
  echo 'building the TypeScript' >&2
  mkdir -p dist
  touch dist/.building
  npm run --silent compile
  # The stamp gets the time at which the build started, so a file that changed during the build is compiled again.
  printf '%s\n' "$sources" >dist/.built
  touch -r dist/.building dist/.built
  rm dist/.building
fi
sh native/commit.sh >dist/commit
