#!/bin/sh
# Builds the module's plain C++ with a sanitizer and runs its tests. run.sh [address,undefined | thread]; the build goes
# to a temporary folder.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
sanitizer=${1:-address,undefined}
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$here/.."
g++ -std=c++17 -O1 -g1 -Wall -Wextra -Werror -fno-omit-frame-pointer "-fsanitize=$sanitizer" -fno-sanitize-recover=all -I. \
  rows/batch.cc content/chunks.cc content/md5.cc codec/codec.cc stripe/compare.cc engine/engine.cc stripe/fetch.cc disk/files.cc engine/memory.cc \
  stripe/remake.cc stripe/scan.cc process/service.cc process/shared-memory.cc stripe/stripe.cc disk/transfer.cc \
  test/*.cc -lisal -lzstd -lcrypto -lpthread -ldl -o "$folder/test"
mkdir "$folder/disks"
"$folder/test" "$folder/disks"
