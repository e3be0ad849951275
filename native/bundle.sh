#!/bin/sh
# Builds all JavaScript that the program runs: the bundles of its entry points, and the console. It needs only esbuild.
set -eu
cd "$(dirname "$0")/.."

# npm may put esbuild inside this package or next to it.
esbuild=$(node -p 'require.resolve("esbuild/bin/esbuild")')
"$esbuild" src/packaging/bundle.ts --bundle --packages=external --platform=node --format=esm --log-level=warning \
  --outfile=dist/bundler.js
node dist/bundler.js
sh src/web/build.sh
sh native/released-paths.sh
