#!/bin/sh
# Builds the native modules with node-gyp if their sources have changed. With OSTRAKA_WERROR=1, compiler warnings are
# errors. They are not by default, because each new compiler adds warnings.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
cd "$here/.."
. native/node-headers.sh

# SQLite's header is given in the environment, because gyp's makefiles break on paths with spaces.
sqlite=$(sources_of better-sqlite3)/deps/sqlite3
export CPLUS_INCLUDE_PATH="$sqlite${CPLUS_INCLUDE_PATH:+:$CPLUS_INCLUDE_PATH}"
[ "${OSTRAKA_WERROR:-}" != 1 ] || export CXXFLAGS="-Werror ${CXXFLAGS:-}"

for module in io fuse; do
  cd "$here/$module"
  built="build/Release/ostraka_$module.node"
  if [ -f "$built" ] && ! [ -e build/unfinished ]; then
    changed=$(find . -path ./build -prune -o -type f -newer "$built" -print -quit)
    [ -n "$changed" ] || continue
  fi
  printf 'building native/%s\n' "$module" >&2
  # The makefiles contain paths to this folder and to Node's headers, so they are made again if either has changed.
  configured="$PWD ${npm_config_nodedir:-}"
  if ! [ build/Makefile -nt binding.gyp ] || [ "$(cat build/configured-in 2>/dev/null)" != "$configured" ]; then
    gyp configure --loglevel=error
    printf '%s\n' "$configured" >build/configured-in
  fi
  # An interrupted build may have linked the module, but not the other targets.
  touch build/unfinished
  gyp build --silent --jobs=2 >/dev/null
  rm -f build/unfinished
  # make does not relink when only a README or a test has changed. Without this, every later run would call make again.
  touch "$built"
done
