#!/bin/sh
# Builds the module's plain C++ with a sanitizer and runs its tests. run.sh [address,undefined | thread]; the build goes
# to a temporary folder.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
sanitizer=${1:-address,undefined}
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$here/.."
build() { # PROGRAM SOURCE…
  program=$1
  shift
  g++ -std=c++17 -O1 -g1 -Wall -Wextra -Werror -fno-omit-frame-pointer "-fsanitize=$sanitizer" -fno-sanitize-recover=all "$@" -lpthread -o "$folder/$program"
}
build waiter waiter.cc block-mount.cc sync-relay.cc
build test device.cc mount.cc test/device_test.cc
"$folder/test" "$folder/waiter"
