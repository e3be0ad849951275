#!/bin/sh
# Builds the native modules and SQLite for arm64 on another architecture, into OUTPUT/native.
#
# Usage: cross.sh NODE_PREFIX LIBRARIES OUTPUT
# NODE_PREFIX contains include/node of a Node for arm64. LIBRARIES is the folder that "setup.sh arm64" has unpacked.
set -eu
cd "$(dirname "$0")/.."
output=$3

mkdir -p "$output"
tar -c --exclude=build native | tar -x -C "$output"
ln -s "$PWD/node_modules" "$output/node_modules"

triplet=aarch64-linux-gnu
export CC=$triplet-gcc CXX=$triplet-g++ AR=$triplet-ar npm_config_arch=arm64 OSTRAKA_CROSS_NODE="$1"
export CPATH="$2/usr/include:$2/usr/include/$triplet" LDFLAGS="-L'$2/usr/lib/$triplet' ${LDFLAGS:-}"
sh "$output/native/build.sh"
sh "$output/native/sqlite.sh" installed
