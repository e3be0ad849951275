# A daemon needs the package's files until it exits, and only the user knows whether a pool may be unmounted now.
if [ "$1" = remove ]; then
  running=$(processes_of "$root/copies/*"; hidden_daemons)
  if [ -n "$running" ]; then
    say 'the package cannot be removed while these processes use it:'
    for process in $running; do printf '  %s  %s\n' "${process#/proc/}" "$(title_of "$process")" >&2; done
    say 'unmount or stop each pool with "ostraka unmount NAME", then remove the package again.'
    exit 1
  fi
  rm -rf "$root/current" "$root/current.new" "$root/copies"
fi
