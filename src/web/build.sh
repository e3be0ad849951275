#!/bin/sh
# Bundles the console's browser application into dist/web. The sign-in page is one script and one style sheet, which the
# server inlines.
set -eu
cd "$(dirname "$0")/../.."

# npm may put esbuild inside this package or next to it.
esbuild=$(node -p 'require.resolve("esbuild/bin/esbuild")')
bundle() { # ARGUMENT..
  "$esbuild" --bundle --minify --format=esm --target=es2022 --log-level=warning --outdir=dist/web "$@"
}

rm -rf dist/web
bundle app=src/web/main.tsx --splitting '--chunk-names=[name]-[hash]'
bundle sign-in=src/web/sign-in/main.tsx
