# The package builder puts these definitions at the start of each maintainer script.
root=/usr/lib/ostraka

say() { printf 'ostraka: %s\n' "$*" >&2; }

# Prints /proc/PID for each process whose executable matches a pattern.
processes_of() {
  find /proc -mindepth 2 -maxdepth 2 -name exe -lname "$1" -printf '%h\n' 2>/dev/null || true
}

# Prints /proc/PID for each daemon whose executable is unknown. In a container, root may be unable to examine other
# users' processes.
hidden_daemons() {
  find /proc -mindepth 2 -maxdepth 2 -name comm -exec grep -ls '^ostraka ' {} + 2>/dev/null | while read -r comm; do
    if ! readlink "${comm%/comm}/exe" >/dev/null && [ -n "$(title_of "${comm%/comm}")" ]; then echo "${comm%/comm}"; fi
  done
}

# Prints the printable part of a process's first argument. A daemon sets that to "ostraka mount NAME" or "ostraka serve
# NAME".
title_of() {
  head -z -n 1 "$1/cmdline" 2>/dev/null | LC_ALL=C tr -cd '[:print:]'
}

reload_systemd() {
  if [ -d /run/systemd/system ]; then systemctl daemon-reload || true; fi
}
