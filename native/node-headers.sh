# shellcheck shell=sh
# Defines `gyp`, which runs node-gyp with the headers of the Node on the PATH, and `sources_of`. build.sh and sqlite.sh
# source this file in the package's folder.
#
# Node's own headers are preferred, then those in npm's "nodedir" setting. Without either, node-gyp downloads them.

node_prefix=$(node -p 'path.dirname(path.dirname(process.execPath))')
node_major=$(node -p 'process.versions.node.split(".")[0]')
# Several versions of Node can share one prefix.
if grep -qs "define NODE_MAJOR_VERSION $node_major\$" "$node_prefix/include/node/node_version.h"; then
  export npm_config_nodedir="$node_prefix"
fi
# cross.sh names a Node that cannot run here.
[ -z "${OSTRAKA_CROSS_NODE:-}" ] || export npm_config_nodedir="$OSTRAKA_CROSS_NODE"
# In a conda environment, libuv's headers are neither among Node's nor in the compiler's search path.
if [ "${npm_config_nodedir:-/usr}" != /usr ] && ! [ -f "$npm_config_nodedir/include/node/uv.h" ] && [ -f "$npm_config_nodedir/include/uv.h" ]; then
  export CPLUS_INCLUDE_PATH="$npm_config_nodedir/include${CPLUS_INCLUDE_PATH:+:$CPLUS_INCLUDE_PATH}"
fi

# A checkout has its own node-gyp. In an installed package, npm provides one.
own_gyp=$PWD/node_modules/.bin/node-gyp
gyp() {
  if [ -x "$own_gyp" ]; then "$own_gyp" "$@"; else npm exec --no -c "node-gyp $*"; fi
}

# Prints the folder of a package that SQLite is built from. The tarball contains it. Otherwise, npm has put it inside
# this package or next to it.
sources_of() { # PACKAGE
  if [ -d "native/sqlite/$1" ]; then
    echo "$PWD/native/sqlite/$1"
  else
    node -p 'path.dirname(require.resolve(process.argv[1] + "/package.json"))' "$1"
  fi
}
