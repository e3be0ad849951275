# The time allowed for each request to a daemon. A daemon that needs longer finishes its restart by itself.
limit=120

# Makes a copy of the unpacked files, and switches new commands and daemons to it in one step.
activate() {
  mkdir -p "$root/copies"
  copy=$(mktemp -d "$root/copies/XXXXXXXX")
  cp -al "$root/files/." "$copy" 2>/dev/null || cp -a --remove-destination "$root/files/." "$copy"
  chmod 755 "$root/copies" "$copy"
  sync -f "$copy"
  ln -sfn "copies/${copy##*/}" "$root/current.new"
  mv -T "$root/current.new" "$root/current"
}

# Restarts the daemon at /proc/PID with the installed version, if that is safe. The PATH may lead to another
# installation.
restart_daemon() ( # PROCESS POOL
  cd / || exit
  for name in OSTRAKA_CONFIG_DIR OSTRAKA_STATE_DIR OSTRAKA_RUN_DIR; do
    export "$name=$(sed -zn "s/^$name=//p" "$1/environ" | tr -d '\0')"
  done
  # A pool that is read-only may have too few disks to be opened again.
  timeout "$limit" /usr/bin/ostraka status "$2" --json | grep -Eq '^  "state": "(mounted|served)"' || exit
  timeout "$limit" /usr/bin/ostraka restart "$2"
)

hand_over_pools() { # PREVIOUS_VERSION
  for process in $(processes_of "$root/copies/*/node"); do
    [ "$(readlink "$process/exe")" != "$copy/node" ] || continue
    title=$(title_of "$process")
    case $title in
      'ostraka mount '* | 'ostraka serve '*) pool=${title#ostraka * } ;;
      *) continue ;;
    esac
    user=$(sed -n 's/^Uid:\t[0-9]*\t\([0-9]*\).*/\1/p' "$process/status") || continue
    if [ "$user" != 0 ]; then
      say "pool \"$pool\" of user $user keeps running the previous version. That user can switch it with: ostraka restart $pool"
    # An older version may refuse a pool that a newer one has opened, which would end the mount.
    elif dpkg --compare-versions "$1" gt "$version" || ! restart_daemon "$process" "$pool"; then
      say "pool \"$pool\" was not switched to the installed version. See \"ostraka status $pool\", then run: ostraka restart $pool"
    fi
  done
}

# The keeper reads no file of its copy, so only Node's processes count.
remove_unused_copies() {
  [ -z "$(hidden_daemons)" ] || return 0
  for old in "$root"/copies/*; do
    if [ "$old" != "$copy" ] && [ -z "$(processes_of "$old/node")" ]; then rm -rf "$old"; fi
  done
}

case $1 in
  configure)
    activate
    reload_systemd
    hand_over_pools "${2:-}" || true
    remove_unused_copies || true
    if [ -e /usr/local/bin/ostraka ] && [ "$(readlink -e /usr/local/bin/ostraka)" != /usr/bin/ostraka ]; then
      say '/usr/local/bin/ostraka hides this command. Remove it, then run "ostraka systemd install" for each service.'
    fi
    ;;
  abort-remove)
    [ -e "$root/current" ] || activate
    ;;
esac
