#!/bin/sh
# Prints the first digits of the commit that these sources come from, or nothing if it is not known. The builds store
# the output in dist/commit, where "ostraka --version" reads it.
set -u
cd "$(dirname "$0")/.." || exit 1

# git may be missing, and it refuses a checkout that belongs to another user.
read_head() {
  head=$(cat .git/HEAD) || return
  branch=${head#ref: }
  if [ "$branch" = "$head" ]; then echo "$head"; else cat ".git/$branch" || awk -v branch="$branch" '$2 == branch' .git/packed-refs; fi
}

if [ -e .git ]; then
  git rev-parse HEAD || read_head
else
  # npm sets this variable during an installation. A git URL ends with the commit.
  echo "${npm_package_resolved:-}" | sed -n 's/^git.*#//p'
fi 2>/dev/null | sed -n 's/^\([0-9a-f]\{8\}\).*/\1/p'
