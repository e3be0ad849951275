#!/bin/sh
# Builds the native modules with node-gyp if their sources have changed. The build uses the headers of the Node installation on the PATH
# if it has them (Debian's and NodeSource's packages do). Otherwise node-gyp downloads them.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
gyp="$here/../node_modules/.bin/node-gyp"
prefix=$(node -p 'require("path").dirname(require("path").dirname(process.execPath))')
nodedir=
[ -f "$prefix/include/node/node_api.h" ] && nodedir="--nodedir=$prefix"
for module in io fuse; do
  cd "$here/$module"
  built="build/Release/ostraka_$module.node"
  if [ -f "$built" ] && [ -z "$(find . -path ./build -prune -o -type f -newer "$built" -print -quit)" ]; then continue; fi
  printf 'building native/%s\n' "$module" >&2
  # The makefiles contain relative paths, so a checkout that was moved or copied must be configured again.
  if ! [ build/Makefile -nt binding.gyp ] || [ "$(cat build/configured-in 2>/dev/null)" != "$PWD" ]; then
    # shellcheck disable=SC2086 # an empty value must not become an argument
    "$gyp" configure --silent $nodedir
    pwd >build/configured-in
  fi
  "$gyp" build --silent --jobs=2 >/dev/null
  # make does not relink when only a README or a test has changed. Without this, every later run would call make again.
  touch "$built"
done
