#!/bin/sh
# Sets up a checkout: installs Debian and npm packages, then builds the native modules and the TypeScript. The script
# skips the steps that are already done, and prints what it installs and why. On other systems it names the packages to
# install.
#
# Usage: setup.sh [GROUP..]
# Each group adds the programs for one purpose:
#   test      "npm test"
#   long      all long tests; single ones need service, container, backup, clients, servers, shells, postgres, samba,
#             nfs, rotating, install, emulation, programs, guest-6.1, guest-6.12, device-mapper or kernel-nfs
#   bench     the benchmarks; s3, backup, rotating, drive and cluster are for single ones, and cluster also for the
#             cluster's demo
#   package   "npm run package"
#   arm64     packages for arm64 on another architecture
set -eu
cd "$(dirname "$0")/.."

say() { printf 'ostraka set-up: %s\n' "$*" >&2; }
fail() { say "$*"; exit 1; }

groups=" $* "
wants() { # GROUP..
  for group; do case $groups in *" $group "*) return 0 ;; esac; done
  return 1
}

command -v node >/dev/null 2>&1 || fail 'Node 26 or newer is needed, and no "node" is on the PATH.'
node -e 'process.exit(Number(process.versions.node.split(".")[0]) >= 26 ? 0 : 1)' || fail "Node 26 or newer is needed, this is $(node --version)."

. native/requirements.sh
need_for_build
command -v fusermount3 >/dev/null 2>&1 || need fuse3 'lets users other than root mount a pool'
if wants test service long bench; then
  command -v git >/dev/null 2>&1 || need git 'a program that the tests run on a mount'
  command -v openssl >/dev/null 2>&1 || need openssl 'makes certificates for the tests of the S3 server'
  command -v rsync >/dev/null 2>&1 || need rsync 'a program that the tests run on a mount'
  command -v setfacl >/dev/null 2>&1 || need acl 'a program that the tests run on a mount'
  command -v setfattr >/dev/null 2>&1 || need attr 'a program that the tests run on a mount'
  command -v fincore >/dev/null 2>&1 || need util-linux-extra 'shows tests what is in the page cache' util-linux
  command -v groff >/dev/null 2>&1 || need groff-base 'formats the man pages in the tests' groff-base groff
  command -v pgrep >/dev/null 2>&1 || need procps 'finds processes for the tests' procps-ng
  command -v mkfs.btrfs >/dev/null 2>&1 || need btrfs-progs 'formats btrfs disks for the tests'
  command -v mkfs.xfs >/dev/null 2>&1 || need xfsprogs 'formats XFS disks for the tests'
  PATH=$PATH:/sbin ldconfig -p | grep -qF libfuse.so.2 || need libfuse2 'needed by the npm package fuse-native (ostraka mount --binding fuse-native)' fuse-libs fuse2
fi
if wants test long; then
  /usr/bin/python3 -c 'import aiosmtpd' 2>/dev/null || need python3-aiosmtpd 'the mail server of the tests'
  command -v chromium >/dev/null 2>&1 || need 'chromium fonts-liberation' 'the browser in which the console is tested'
  PATH=$PATH:/usr/sbin command -v ip >/dev/null 2>&1 || need iproute2 'makes the hosts of the cluster tests' iproute
  PATH=$PATH:/usr/sbin command -v nft >/dev/null 2>&1 || need nftables 'cuts a host off in the cluster tests'
  PATH=$PATH:/usr/sbin command -v mkfs.exfat >/dev/null 2>&1 || need exfatprogs 'formats a disk onto which the tests extract a backup'
  PATH=$PATH:/usr/sbin command -v mount.exfat-fuse >/dev/null 2>&1 || need exfat-fuse 'mounts that disk' fuse-exfat exfat-utils
fi
if wants long service container; then
  command -v debootstrap >/dev/null 2>&1 || need debootstrap 'installs Debian for the tests in containers'
fi
if wants long container; then
  command -v podman >/dev/null 2>&1 || need podman 'builds and runs the image in the long tests'
  command -v runc >/dev/null 2>&1 || need runc "starts Podman's containers; crun refuses hosts that mix both versions of cgroups"
  [ -x /usr/lib/cni/bridge ] || need 'containernetworking-plugins iptables' "publishes the containers' ports"
  command -v podman-compose >/dev/null 2>&1 || need podman-compose 'runs compose.yaml in the long tests'
  command -v curl >/dev/null 2>&1 || need curl 'sends requests to those ports'
fi
if wants long service; then
  command -v systemd-nspawn >/dev/null 2>&1 || need systemd-container 'boots the container of the systemd test'
fi
if wants long service container package emulation; then
  command -v dpkg-shlibdeps >/dev/null 2>&1 || need dpkg-dev 'builds the Debian package' dpkg-dev dpkg
  command -v patchelf >/dev/null 2>&1 || need patchelf 'lets the packaged program find its own libraries'
fi
if wants long arm64 emulation; then
  command -v aarch64-linux-gnu-g++ >/dev/null 2>&1 || need g++-aarch64-linux-gnu 'compiles for arm64'
fi
if wants long emulation; then
  command -v qemu-aarch64 >/dev/null 2>&1 || need qemu-user 'runs the build for arm64 in the long tests'
fi
if wants long guest-6.1 guest-6.12; then
  command -v qemu-system-x86_64 >/dev/null 2>&1 || need qemu-system-x86 "boots Debian's kernels for the tests"
  command -v qemu-img >/dev/null 2>&1 || need qemu-utils 'creates the disks of those guests'
  { [ -x /bin/busybox ] && ! ldd /bin/busybox; } >/dev/null 2>&1 || need busybox-static 'the first program of those guests'
  [ -x /sbin/modprobe ] || need kmod 'loads their drivers'
  [ -x /sbin/mkfs.ext4 ] || need e2fsprogs 'formats their disks'
fi
if wants long device-mapper; then
  [ -x /sbin/dmsetup ] || need dmsetup "makes a guest's disks fail and hang"
fi
if wants long install; then
  command -v ccache >/dev/null 2>&1 || need ccache 'lets the tests of installations compile each file once'
  command -v curl >/dev/null 2>&1 || need curl 'sends their S3 requests'
fi
if wants long shells; then
  command -v zsh >/dev/null 2>&1 || need zsh 'a shell in which the long tests try completion'
  command -v fish >/dev/null 2>&1 || need fish 'a shell in which the long tests try completion'
fi
if wants long postgres; then
  [ -d /usr/lib/postgresql ] || need postgresql 'a database that the long tests run on a mount'
  command -v pgbackrest >/dev/null 2>&1 || need pgbackrest 'backs that database up to a bucket in the long tests'
fi
if wants long servers; then
  [ -x /usr/bin/python3 ] || need python3 'runs the command that sets up Ceph in the long tests'
fi
if wants long samba; then
  { command -v smbd && [ -f "$(echo /usr/lib/*/samba/vfs/streams_xattr.so)" ]; } >/dev/null 2>&1 || need 'samba samba-vfs-modules' 'shares a mount over SMB in the long tests'
  command -v smbclient >/dev/null 2>&1 || need smbclient 'accesses the SMB share in the long tests'
fi
if wants long nfs; then
  command -v nfs-cp >/dev/null 2>&1 || need libnfs-utils 'accesses an NFS export in the long tests'
fi
if wants long programs; then
  command -v bindfs >/dev/null 2>&1 || need bindfs 'makes a disk slow for the long tests'
  command -v s3fs >/dev/null 2>&1 || need s3fs 'mounts a bucket in the long tests' s3fs-fuse s3fs-fuse
  command -v borg >/dev/null 2>&1 || need borgbackup 'a backup program that the long tests run on a mount'
  command -v vim >/dev/null 2>&1 || need vim 'an editor that the long tests run on a mount'
fi
if wants long backup; then
  command -v restic >/dev/null 2>&1 || need restic 'a backup program for the long tests and the backup benchmark'
  command -v ssh >/dev/null 2>&1 || need openssh-client 'carries backups in the long tests' openssh-clients openssh
  PATH=$PATH:/sbin ldconfig -p | grep -qF libwrap.so.0 || need libwrap0 'needed by the sshd of the long tests'
  [ -x /usr/bin/time ] || need time 'measures memory in the backup benchmark'
fi
if wants backup; then
  command -v rsync >/dev/null 2>&1 || need rsync 'a program that the benchmark compares Ostraka with'
  PATH=$PATH:/usr/sbin command -v ip >/dev/null 2>&1 || need iproute2 "sets up the benchmark's network" iproute
fi
if wants long bench rotating; then
  pkg-config --exists fuse3 2>/dev/null || need 'libfuse3-dev pkg-config' "builds the benchmarks' model of a rotating disk"
  command -v getfattr >/dev/null 2>&1 || need attr 'reads the counters of that model'
fi
if wants drive; then
  PATH=$PATH:/usr/sbin command -v mfschunkserver >/dev/null 2>&1 || need 'moosefs-master moosefs-chunkserver moosefs-client' 'a file system that the benchmark compares a cluster with'
  command -v rsync >/dev/null 2>&1 || need rsync 'copies a source tree in the benchmark'
fi
if wants bench; then
  command -v bindfs >/dev/null 2>&1 || need bindfs 'a file system that the benchmark compares Ostraka with'
  command -v mergerfs >/dev/null 2>&1 || need mergerfs 'a file system that the benchmark compares Ostraka with'
fi

if [ -n "$packages" ]; then
  command -v apt-get >/dev/null 2>&1 || fail "$(explain_missing)"
  install="$manager$packages"
  say "these Debian packages are missing:$why"
  if [ "$(id -u)" -eq 0 ]; then
    sudo=
  elif command -v sudo >/dev/null 2>&1; then
    sudo='sudo '
    say 'sudo may ask for your password now.'
  else
    fail "you are not root and there is no sudo. Run this as root, then start again:
    apt-get update && $install"
  fi
  say "running: ${sudo}apt-get update && $sudo$install"
  # shellcheck disable=SC2086 # the variables must be split into words
  { ${sudo}apt-get update -q && ${sudo}env DEBIAN_FRONTEND=noninteractive $install; } >&2 ||
    fail "apt-get failed. Once it works, run: ${sudo}apt-get update && $sudo$install"
fi

# Debian lacks most of these, and its S3 clients are too old. Tests skip a program that is missing. See
# test/support/s3-programs.ts.
install_s3_programs() { # PACKAGE..
  prefix=${XDG_CACHE_HOME:-$HOME/.cache}/ostraka/s3-programs
  wanted=
  for name in "$@"; do ls "$prefix/conda-meta/$name"-[0-9]*.json >/dev/null 2>&1 || wanted="$wanted $name"; done
  [ -n "$wanted" ] && [ -z "${OSTRAKA_S3_PROGRAMS:-}" ] || return 0
  if ! command -v micromamba >/dev/null 2>&1; then
    say "micromamba is not on the PATH, so these programs for S3 are not installed:$wanted"
    return
  fi
  say "installing from conda-forge into $prefix:$wanted"
  if [ -d "$prefix/conda-meta" ]; then verb=install; else verb=create; fi
  # shellcheck disable=SC2086 # the variable must be split into words
  micromamba "$verb" -y -q -p "$prefix" --override-channels -c conda-forge $wanted >&2 || say 'micromamba failed, so they are skipped.'
}
if wants long clients; then
  install_s3_programs awscli boto3 rclone restic s3cmd s5cmd minio-client minio-server duckdb-cli duckdb-extension-httpfs
fi
if wants long servers; then install_s3_programs minio-server seaweedfs garage; fi
if wants s3; then install_s3_programs minio-server seaweedfs; fi
if wants backup; then install_s3_programs minio-server; fi

# Installing these Debian packages would start servers, so they are only unpacked.
# test/admin/monitoring/metrics/prometheus.ts, test/support/cluster/etcd.ts, test/copies/backup/ssh/sshd.ts and
# src/cli/commands/cluster/demo.ts look for them there.
unpack() { # FOLDER PROGRAM PACKAGE PURPOSE
  prefix=${XDG_CACHE_HOME:-$HOME/.cache}/ostraka/$1
  if command -v "$2" >/dev/null 2>&1 || [ -x "$prefix/usr/bin/$2" ] || [ -x "$prefix/usr/sbin/$2" ]; then return; fi
  command -v apt-get >/dev/null 2>&1 || fail "$2 must be on the PATH; it $4."
  say "unpacking Debian's package $3 into $prefix; it $4"
  mkdir -p "$prefix"
  (
    cd "$prefix"
    { apt-get download -q "$3" || { apt-get update -q && apt-get download -q "$3"; }; } && dpkg-deb -x "$3"_*.deb . && rm "$3"_*.deb
  ) >&2 || fail 'the package could not be fetched. Run "apt-get update" as root, then start again.'
}
if wants test long; then
  unpack prometheus promtool prometheus 'scrapes a pool in the tests'
  unpack etcd etcdctl etcd-client 'sets up etcd in the tests'
fi
if wants test long cluster; then unpack etcd etcd etcd-server "holds a cluster's log"; fi
if wants long backup; then [ -x /usr/sbin/sshd ] || unpack sshd sshd openssh-server 'receives backups in the tests'; fi
if wants test long; then unpack nats nats-server nats-server 'receives notifications in the tests'; fi

# These are unpacked with the libraries and Python modules that this machine lacks. See test/long/servers/servers.ts,
# test/long/programs/nfs.test.ts and test/long/kernel/nfs-server.ts.
unpack_with_libraries() { # FOLDER PROGRAM PURPOSE PACKAGE..
  prefix=${XDG_CACHE_HOME:-$HOME/.cache}/ostraka/$1
  [ ! -x "$prefix/usr/bin/$2" ] && [ ! -x "$prefix/usr/sbin/$2" ] || return 0
  command -v apt-get >/dev/null 2>&1 || { say "$2 comes only from Debian, so its test is skipped."; return; }
  say "unpacking Debian's $4 into $prefix; $3"
  shift 3
  rm -rf "$prefix" "$prefix.new"
  mkdir -p "$prefix.new"
  # shellcheck disable=SC2046 # the names must be split into words
  download() { apt-get download -q "$@" $(apt-get install -s --no-install-recommends "$@" | awk '/^Inst (lib|python3-)/ { print $2 }'); }
  (
    cd "$prefix.new"
    download "$@" || { apt-get update -q && download "$@"; } || exit
    for package in *.deb; do dpkg-deb -x "$package" . && rm "$package" || exit; done
  ) >&2 || fail 'the packages could not be fetched. Run "apt-get update" as root, then start again.'
  mv "$prefix.new" "$prefix"
}
if wants long servers; then
  unpack_with_libraries ceph radosgw 'the long tests copy from and to Ceph' radosgw ceph-mon ceph-osd ceph-base ceph-common
fi
if wants long nfs; then unpack_with_libraries ganesha ganesha.nfsd 'it exports a mount in the long tests' nfs-ganesha nfs-ganesha-vfs; fi
if wants long kernel-nfs; then
  unpack_with_libraries kernel-nfs exportfs 'a guest exports a mount with it' nfs-kernel-server nfs-common rpcbind netbase
fi

# The kernels are only unpacked, and this machine never boots them. See test/support/guest/kernels.ts.
unpack_kernel() { # VERSION METAPACKAGE
  prefix=${XDG_CACHE_HOME:-$HOME/.cache}/ostraka/linux-$1
  [ ! -d "$prefix" ] && [ "$(uname -m)" = x86_64 ] || return 0
  grep -qx 'VERSION_CODENAME=bookworm' /etc/os-release || { say "Linux $1 comes from Debian 12, so its tests are skipped."; return; }
  say "unpacking Debian's Linux $1 into $prefix; the tests boot it in QEMU"
  rm -rf "$prefix.new"
  mkdir -p "$prefix.new"
  download() { apt-get download -q "$(apt-cache depends "$1" | awk '/Depends: linux-image/ { print $2; exit }')"; }
  (
    cd "$prefix.new"
    download "$2" || { apt-get update -q && download "$2"; } || exit
    dpkg-deb -x linux-image-*.deb . && rm linux-image-*.deb || exit
    [ -d lib ] || ln -s usr/lib lib
    /sbin/depmod -b . "$(ls lib/modules)"
  ) >&2 || fail 'the kernel could not be fetched. Run "apt-get update" as root, then start again.'
  mv "$prefix.new" "$prefix"
}
if wants long guest-6.1; then unpack_kernel 6.1 linux-image-amd64; fi
if wants long guest-6.12; then unpack_kernel 6.12 linux-image-6.12-amd64; fi

# See src/packaging/target.ts and test/long/install/arm64.test.ts.
unpack_for_arm64() { # FOLDER RELEASE PACKAGE..
  prefix=${XDG_CACHE_HOME:-$HOME/.cache}/ostraka/$1
  [ ! -d "$prefix" ] || return 0
  command -v apt-get >/dev/null 2>&1 || { say 'the packages for arm64 come only from Debian.'; return; }
  shift
  say "unpacking Debian's packages for arm64 into $prefix: $*"
  { sh native/arm64-packages.sh "$prefix" "$@" || { apt-get update -q && sh native/arm64-packages.sh "$prefix" "$@"; }; } >&2 ||
    fail 'the packages could not be fetched. Run "apt-get update" as root, then start again.'
}
if wants long arm64 emulation; then
  # The libraries must be as new as the compiler.
  release=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
  unpack_for_arm64 arm64-libraries "$release" libisal-dev libxxhash-dev libzstd-dev libssl-dev libstdc++6 libatomic1
fi

sh native/npm-packages.sh

# The builds are independent of each other, and the slowest comes first.
printf 'native/%s.sh\n' sqlite build typescript | xargs -n 1 -P "$(nproc)" sh || fail 'the build has failed.'
