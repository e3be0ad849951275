#!/bin/sh
# The "ssh" of the container image. OpenSSH refuses a uid without a name, and the image may run as any uid. Such a user
# gets a name from nss_wrapper, because /etc/passwd is not writable.
set -eu
uid=$(id -u)
if ! getent passwd "$uid" >/dev/null; then
  users=/dev/shm/ostraka-ssh-user.$uid
  # Another backup may be reading the file.
  echo "ostraka:x:$uid:$(id -g)::/nonexistent:/bin/sh" >"$users.$$"
  mv -f "$users.$$" "$users"
  export LD_PRELOAD=libnss_wrapper.so NSS_WRAPPER_PASSWD="$users" NSS_WRAPPER_GROUP=/etc/group
fi
exec /usr/bin/ssh "$@"
