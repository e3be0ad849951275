#!/bin/sh
# Builds better-sqlite3 with the SQLite sources of better-sqlite3-multiple-ciphers. One compilation then serves both plain and encrypted
# pools.
#
# Usage: sqlite.sh [NODE OUTPUT]
# Without arguments, it builds for the Node on the PATH and puts the module into better-sqlite3's package, unless the installed packages
# can already open both kinds of pool.
set -eu
cd "$(dirname "$0")/.."

# npm may put the packages inside this one or next to it.
folder_of() { node -p 'path.dirname(require.resolve(process.argv[1] + "/package.json"))' "$1"; }
cipher_of() { node -p 'new (require(process.argv[1]))(":memory:").pragma("cipher").length' "$1" 2>/dev/null || true; }

if [ $# -eq 0 ]; then
  case $(cipher_of better-sqlite3) in
    1) exit 0 ;;
    0) [ "$(cipher_of better-sqlite3-multiple-ciphers)" != 1 ] || exit 0 ;;
  esac
fi
library=$(folder_of better-sqlite3)
ciphers=$(folder_of better-sqlite3-multiple-ciphers)/deps/sqlite3
output=${2:-$library/build/Release/better_sqlite3.node}

echo 'building SQLite' >&2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM
if [ $# -gt 0 ]; then
  mkdir "$work/bin"
  ln -s "$1" "$work/bin/node"
  export PATH="$work/bin:$PATH"
fi
. native/node-headers.sh
cp -R "$library/binding.gyp" "$library/deps" "$library/src" "$work"
cp "$ciphers"/*.h "$work/deps/sqlite3"
cd "$work"

# The cipher's layer reports a failed read as a success, even in a file that is not encrypted. It must pass the error on (I8).
sed '/^static int mcIoRead(.*)[^;]*$/,/^}/s/if (rc == SQLITE_IOERR_SHORT_READ)/if (rc != SQLITE_OK)/' "$ciphers/sqlite3.c" >deps/sqlite3/sqlite3.c
if cmp -s "$ciphers/sqlite3.c" deps/sqlite3/sqlite3.c; then
  echo "mcIoRead has changed in $ciphers/sqlite3.c, so the correction in native/sqlite.sh must be reviewed" >&2
  exit 1
fi

# The index needs no full-text or spatial search, and only one cipher. Without them, and with -O2, the compilation is much shorter.
sed -i '/_FTS\|_RTREE\|_GEOPOLY/d' deps/defines.gypi
flags='-O2 -DCODEC_TYPE=CODEC_TYPE_AEGIS'
for cipher in AES_128_CBC AES_256_CBC CHACHA20 SQLCIPHER RC4 ASCON128; do flags="$flags -DHAVE_CIPHER_$cipher=0"; done
export CFLAGS="$flags ${CFLAGS:-}" CXXFLAGS="-w ${CXXFLAGS:-}"
gyp rebuild --release --silent >/dev/null

# A running daemon keeps the file that it has loaded. The test uses the copy, because the temporary folder may be mounted with noexec.
mkdir -p "$(dirname "$output")"
install -m 644 build/Release/better_sqlite3.node "$output.new"
if ! node -e 'process.dlopen({ exports: {} }, process.argv[1])' "$output.new"; then
  echo "SQLite was built with the headers of another Node. Set npm_config_nodedir to the folder of Node $(node --version)." >&2
  exit 1
fi
mv "$output.new" "$output"
