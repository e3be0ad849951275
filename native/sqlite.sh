#!/bin/sh
# Builds better-sqlite3 with the SQLite sources of better-sqlite3-multiple-ciphers. One compilation then serves both
# plain and encrypted pools.
#
# Usage: sqlite.sh [installed]
# Without arguments, it puts the module into better-sqlite3's package, where the tests find it too. With "installed", it
# puts the module into native/sqlite/build, where npm leaves it alone. In both cases it keeps a module that is already
# correct.
set -eu
cd "$(dirname "$0")/.."

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM
. native/node-headers.sh
library=$(sources_of better-sqlite3)
ciphers=$(sources_of better-sqlite3-multiple-ciphers)/deps/sqlite3
addon_api=$(sources_of node-addon-api)

# src/metadata/index/sqlite/library.ts makes the same test at run time: the module has a cipher, and reports that a
# directory cannot be read.
is_correct() { # MODULE
  node -e '
    const [, library, nativeBinding] = process.argv, Database = require(library);
    assert(new Database(":memory:", { nativeBinding }).pragma("cipher").length === 1);
    assert.throws(() => new Database(library, { nativeBinding, readonly: true }), { code: /^SQLITE_IOERR/ });' "$library" "$1"
}

installed=$PWD/native/sqlite/build/better_sqlite3.node
if [ $# -eq 0 ]; then
  output=$library/build/Release/better_sqlite3.node
  # The program would prefer a module that "npm install" has left in a checkout.
  rm -f "$installed"
else
  output=$installed
  [ "$installed" -nt "$ciphers/sqlite3.c" ] || outdated=1
fi
if [ -z "${outdated:-}" ] && is_correct "$output" 2>/dev/null; then exit 0; fi

echo 'building SQLite' >&2
cp -R "$library/binding.gyp" "$library/deps" "$library/lib" "$library/src" "$work"
cp "$ciphers"/*.h "$ciphers/sqlite3.c" "$work/deps/sqlite3"
mkdir "$work/node_modules"
cp -R "$addon_api" "$work/node_modules/node-addon-api"
cd "$work"

# The index needs no full-text or spatial search, and only one cipher. Without them, and with -O2, the compilation is
# much shorter.
sed -i '/_FTS\|_RTREE\|_GEOPOLY/d' deps/defines.gypi
flags='-O2 -DCODEC_TYPE=CODEC_TYPE_AEGIS'
for cipher in AES_128_CBC AES_256_CBC CHACHA20 SQLCIPHER RC4 ASCON128; do flags="$flags -DHAVE_CIPHER_$cipher=0"; done
export CFLAGS="$flags ${CFLAGS:-}" CXXFLAGS="-w ${CXXFLAGS:-}"
# Without a number of jobs, the linker prints a warning.
export LDFLAGS="-flto=auto ${LDFLAGS:-}"
gyp rebuild --release --silent >/dev/null

# A running daemon keeps the file that it has loaded. The test uses the copy, because the temporary folder may be
# mounted with noexec.
mkdir -p "$(dirname "$output")"
staged=${output%.node}.new.node
install -m 644 build/Release/better_sqlite3.node "$staged"
# A module for another architecture cannot be tested here.
[ -n "${OSTRAKA_CROSS_NODE:-}" ] || is_correct "$staged"
mv "$staged" "$output"
