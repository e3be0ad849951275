#!/bin/sh
# The entry point of "npm run bench": sets up what one benchmark needs, and runs it. It is a shell script so that it
# works before the first build.
set -eu
cd "$(dirname "$0")/../.."

# The columns are the name, the module below test/bench, the groups of native/setup.sh, and what it measures.
BENCHMARKS='mount|bench|bench|Ostraka and other file systems on the same workloads
scale|scale||rates, space, memory and mount times with many files
ageing|ageing||the bytes written to the disks, and the rates, in a pool that stays full
latency|latency||latency during a big write, scrub, heal or collection
durability|durability|rotating|latency during a scrub, and the rate of rebuilding a disk
snapshots|snapshots||taking, comparing, restoring and deleting snapshots of a large pool
dedup|copies/dedup||the rate of deduplication compared with a scrub, its saving and its memory
backup|copies/backup|backup|backups over ssh, to MinIO and to a directory, compared with rsync and restic
s3|s3|s3 rotating|the S3 API, compared with MinIO and SeaweedFS
flood|flood||latency and memory while the S3 server is flooded
migrate|copies/migrate|s3|a migration from MinIO, compared with rclone
console|console-files||opening a directory of 100,000 files in the console
cluster|cluster/main|cluster|the failover time of a cluster, and its rates compared with one machine
processor|cluster/processor|cluster|the processor time of a cluster, compared with an earlier release and MinIO
drive|cluster/drive|cluster drive|the mount of a cluster, compared with MooseFS
direct|cluster/direct|cluster|how much of the work for large requests falls on the leader
growth|cluster/growth|cluster|whether checkpoints, failovers and reboots grow with a partition
timeline|timeline|rotating|when the writer waits and when each rotating disk is busy, during a large copy
write|big-write||the processor time of a big write
index|index||the cost of an index transaction and of updating replicas
encode|encode||the erasure code, compared with calling ISA-L directly
fuse|null-fuse||the FUSE layer alone'

usage() {
  printf 'npm run bench -- NAME [OPTION..]\n\n'
  echo "$BENCHMARKS" | awk -F '|' '{ printf "  %-11s %s\n", $1, $4 }'
  printf '\nThe options go to the benchmark. test/bench/README.md describes them and the method.\n'
  printf 'Example: npm run bench -- mount --quick\n'
}

name=${1:-}
case $name in
  -h | --help) usage && exit ;;
esac
row=$(echo "$BENCHMARKS" | awk -F '|' -v name="$name" '$1 == name')
if [ -z "$row" ]; then
  [ -z "$name" ] || printf 'There is no benchmark "%s".\n\n' "$name" >&2
  usage >&2
  exit 2
fi
shift

module=$(echo "$row" | cut -d '|' -f 2)
groups=$(echo "$row" | cut -d '|' -f 3)
# shellcheck disable=SC2086 # the variable must be split into words
sh native/setup.sh $groups
exec node "dist/test/bench/$module.js" "$@"
