#!/bin/sh
# Builds the package where npm installed it. npm runs this script through ../binding.gyp, and so does "ostraka build".
# It installs no system packages, and skips what is already built.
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

if ! [ -w native ]; then
  echo "ostraka cannot be built: this user cannot write to $PWD. Use sudo if root has installed it." >&2
  exit 1
fi
# A second build waits for the first.
exec 9>native/.lock
flock 9

# The tarball has the results of this step instead of src/.
if [ -d src ]; then
  sh native/bundle.sh if-changed
  # The commit of a git URL is known only while npm installs it.
  commit=$(sh native/commit.sh)
  [ -z "$commit" ] || echo "$commit" >dist/commit
fi

# The outer make's settings would apply to the builds of the native modules too.
unset MAKEFLAGS MAKELEVEL MFLAGS
sh native/sqlite.sh installed
# bin/ostraka.js takes the results of this step as the sign that all is built.
sh native/build.sh
