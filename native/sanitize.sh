#!/bin/sh
# Runs the C++ tests of the native modules under the address, undefined-behaviour and thread sanitizers. The thread
# sanitizer needs a memory layout that some kernels do not provide. If an empty program fails under it, this script
# reports that and skips it.
set -eu
cd "$(dirname "$0")"

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
runs() { # SANITIZER
  echo 'int main() { return 0; }' >"$folder/nothing.cc"
  g++ "-fsanitize=$1" "$folder/nothing.cc" -o "$folder/nothing" 2>"$folder/why" && "$folder/nothing" 2>"$folder/why"
}

for sanitizer in address,undefined thread; do
  if ! runs "$sanitizer"; then
    [ "$sanitizer" = thread ] || { cat "$folder/why"; exit 1; }
    echo "thread sanitizer: skipped, because it does not work on this machine: $(head -n 1 "$folder/why")"
    continue
  fi
  for module in io fuse; do
    echo "== native/$module under $sanitizer"
    sh "$module/test/run.sh" "$sanitizer"
  done
done
