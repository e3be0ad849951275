#!/bin/sh
# Writes the tarball for "npm install -g". It has the built JavaScript and the sources of the native code, SQLite
# included. It therefore depends on no npm package that would run a build of its own.
#
# Usage: tarball.sh [OPTION..]
# The options are those of "npm pack".
set -eu
cd "$(dirname "$0")/.."

sh native/npm-packages.sh
sh native/bundle.sh if-changed

stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
trap 'exit 1' HUP INT TERM
cp -R --parents bin binding.gyp dist/bundle dist/web docs types CHANGELOG.md CONTRIBUTING.md LICENSE README.md "$stage"
tar -c --exclude=build --exclude=test native/io native/fuse | tar -x -C "$stage"
for script in build install node-headers requirements sqlite; do cp "native/$script.sh" "$stage/native"; done
sh native/commit.sh >"$stage/dist/commit"

add_sources() ( # PACKAGE PATH..
  folder=$stage/native/sqlite/$1
  cd "node_modules/$1"
  shift
  mkdir -p "$folder"
  cp -R --parents "$@" "$folder"
)
add_sources better-sqlite3 LICENSE package.json binding.gyp deps lib src
add_sources better-sqlite3-multiple-ciphers LICENSE deps/sqlite3
add_sources node-addon-api .
rm "$stage/native/sqlite/better-sqlite3/deps/sqlite3/sqlite3.c"

node -p '
  const { dependencies, devDependencies, allowScripts, scripts, tap, files, ...kept } = require("./package.json");
  JSON.stringify(kept, undefined, 2);' >"$stage/package.json"
npm pack --loglevel=warn "$stage" "$@"
