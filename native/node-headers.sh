# shellcheck shell=sh
# Selects the headers of the Node on the PATH, for node-gyp. setup.sh and build.sh source this file.
#
# Node's own headers are preferred, then those in npm's "nodedir" setting. Without either, node-gyp downloads them. $uv_headers is set if
# libuv's headers are neither among Node's nor in the compiler's search path, as in a conda environment.

node_prefix=$(node -p 'path.dirname(path.dirname(process.execPath))')
node_major=$(node -p 'process.versions.node.split(".")[0]')
# Several versions of Node can share one prefix.
if grep -qs "define NODE_MAJOR_VERSION $node_major\$" "$node_prefix/include/node/node_version.h"; then
  export npm_config_nodedir="$node_prefix"
fi
uv_headers=
if [ "${npm_config_nodedir:-/usr}" != /usr ] && ! [ -f "$npm_config_nodedir/include/node/uv.h" ] && [ -f "$npm_config_nodedir/include/uv.h" ]; then
  # shellcheck disable=SC2034 # build.sh uses it
  uv_headers=$npm_config_nodedir/include
fi
