# Pools, their definitions in /etc/ostraka and their state in /var/lib/ostraka are not the package's files, and stay
# even after a purge.
case $1 in
  remove)
    reload_systemd
    ;;
  purge)
    # "systemctl enable" made these links to the package's units.
    find /etc/systemd/system -type l -lname '*/lib/systemd/system/ostraka*@.*' -delete 2>/dev/null || true
    ;;
esac
