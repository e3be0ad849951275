#!/bin/busybox sh
# The first process of a guest. It assembles the root file system from the host's files and the guest's system disk, and
# then runs the jobs whose numbers arrive on the second serial port. guest.ts is the other end.
set -e
/bin/busybox mkdir -p /proc /dev /host /system /root
/bin/busybox --install -s /bin
mount -t devtmpfs dev /dev
for module in $(cat /modules); do insmod "/$module"; done

mount -t 9p -o ro,trans=virtio,version=9p2000.L,cache=loose,msize=512000 host /host
mount -t ext4 /dev/vda /system
mkdir -p /system/upper /system/work /system/tmp
chmod 1777 /system/tmp
mount -t overlay -o lowerdir=/host,upperdir=/system/upper,workdir=/system/work root /root

cd /root
mount -t proc proc proc
mount -t sysfs sys sys
mount -t devtmpfs dev dev
ln -s /proc/self/fd dev/fd
for stream in 0:stdin 1:stdout 2:stderr; do ln -s "fd/${stream%:*}" "dev/${stream#*:}"; done
mkdir -p dev/shm lib/modules scratch
mount -t tmpfs shm dev/shm
mount -t tmpfs -o mode=755 run run
mount -o bind /system/tmp scratch
mount -o bind "/host$(cat /module-folder)" lib/modules
mkdir run/jobs
mount -t 9p -o trans=virtio,version=9p2000.L,msize=512000 jobs run/jobs
ip link set lo up

cp /bin/busybox run/
cat >run/serve <<'SERVE'
/sbin/modprobe -a fuse loop virtio_scsi sd_mod || exit
chmod 666 /dev/fuse
/bin/mount -t fusectl none /sys/fs/fuse/connections
exec <>/dev/ttyS1 >&0
stty raw -echo
echo ready
while read -r job; do
  {
    /bin/bash "/run/jobs/$job.sh" </dev/null >"/run/jobs/$job.out" 2>"/run/jobs/$job.err"
    echo "$job $?"
  } &
done
SERVE
exec switch_root /root /run/busybox sh /run/serve
