#!/bin/sh
# Builds better-sqlite3 with the SQLite sources of better-sqlite3-multiple-ciphers. One compilation then serves both
# plain and encrypted pools.
#
# Usage: sqlite.sh [installed | NODE OUTPUT]
# Without arguments, it builds for the Node on the PATH and puts the module into better-sqlite3's package, where the
# tests find it too. With "installed", it puts the module into native/sqlite/build, because npm may run better-sqlite3's
# own installer at the same time or later. In both cases it keeps a module that is already correct.
set -eu
cd "$(dirname "$0")/.."

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM
if [ $# -eq 2 ]; then
  mkdir "$work/bin"
  ln -s "$1" "$work/bin/node"
  export PATH="$work/bin:$PATH"
fi
. native/node-headers.sh
library=$(sources_of better-sqlite3)
ciphers=$(sources_of better-sqlite3-multiple-ciphers)/deps/sqlite3

# src/metadata/index/sqlite/library.ts makes the same test at run time: the module has a cipher, and reports that a
# directory cannot be read.
is_correct() { # MODULE
  node -e '
    const [, library, nativeBinding] = process.argv, Database = require(library);
    assert(new Database(":memory:", { nativeBinding }).pragma("cipher").length === 1);
    assert.throws(() => new Database(library, { nativeBinding, readonly: true }), { code: /^SQLITE_IOERR/ });' "$library" "$1"
}

installed=$PWD/native/sqlite/build/better_sqlite3.node
case $# in
  0) output=$library/build/Release/better_sqlite3.node ;;
  1) output=$installed ;;
  *) output=$2 ;;
esac
# The program would prefer a module that "npm install" has left in a checkout.
[ $# -gt 0 ] || rm -f "$installed"
[ $# -ne 1 ] || [ "$installed" -nt "$ciphers/sqlite3.c" ] || outdated=1
if [ $# -lt 2 ] && [ -z "${outdated:-}" ] && is_correct "$output" 2>/dev/null; then exit 0; fi

echo 'building SQLite' >&2
cp -R "$library/binding.gyp" "$library/deps" "$library/src" "$work"
cp "$ciphers"/*.h "$work/deps/sqlite3"
cd "$work"

# The cipher's layer reports a failed read as a success, even in a file that is not encrypted. It must pass the error on
# (I8).
sed '/^static int mcIoRead(.*)[^;]*$/,/^}/s/if (rc == SQLITE_IOERR_SHORT_READ)/if (rc != SQLITE_OK)/' "$ciphers/sqlite3.c" >deps/sqlite3/sqlite3.c
if cmp -s "$ciphers/sqlite3.c" deps/sqlite3/sqlite3.c; then
  echo "mcIoRead has changed in $ciphers/sqlite3.c, so the correction in native/sqlite.sh must be reviewed" >&2
  exit 1
fi

# The index needs no full-text or spatial search, and only one cipher. Without them, and with -O2, the compilation is
# much shorter.
sed -i '/_FTS\|_RTREE\|_GEOPOLY/d' deps/defines.gypi
flags='-O2 -DCODEC_TYPE=CODEC_TYPE_AEGIS'
for cipher in AES_128_CBC AES_256_CBC CHACHA20 SQLCIPHER RC4 ASCON128; do flags="$flags -DHAVE_CIPHER_$cipher=0"; done
export CFLAGS="$flags ${CFLAGS:-}" CXXFLAGS="-w ${CXXFLAGS:-}"
gyp rebuild --release --silent >/dev/null

# A running daemon keeps the file that it has loaded. The test uses the copy, because the temporary folder may be
# mounted with noexec.
mkdir -p "$(dirname "$output")"
install -m 644 build/Release/better_sqlite3.node "$output.new"
# A module for another architecture cannot be tested here.
if [ -n "${OSTRAKA_CROSS_NODE:-}" ]; then
  mv "$output.new" "$output"
  exit 0
fi
if ! node -e 'process.dlopen({ exports: {} }, process.argv[1])' "$output.new"; then
  echo "SQLite was built with the headers of another Node. Set npm_config_nodedir to the folder of Node $(node --version)." >&2
  exit 1
fi
mv "$output.new" "$output"
is_correct "$output"
