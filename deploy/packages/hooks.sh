#!/bin/sh
# The steps that the deb and the rpm share. It is installed as /usr/lib/peercron/hooks.
#
# dpkg and rpm replace and delete their files at an upgrade, while guardians and shepherds still import from them. So
# nothing runs from their folder `package`. Each build runs from a folder of its own, which has hard links to these files.
set -eu
home=/usr/lib/peercron
# shellcheck disable=SC2154 # build.py fills it in
build=${prefix}

has_systemd() {
  [ -d /run/systemd/system ]
}

# Succeeds unless the policy of a Debian host forbids `systemctl $2 $1`. `peercron service` asks for its own units.
permits() {
  answer=0
  [ ! -x /usr/sbin/policy-rc.d ] || /usr/sbin/policy-rc.d "$1" "$2" || answer=$?
  [ $answer != 101 ]
}

# Succeeds if a unit names a path in the folder $1. Units for another installation of peercron are left alone.
is_in_units() {
  grep -rqsF "$1/" /etc/systemd/system --include='peercron*.service' --include='peercron*.socket'
}

# The readlink of uutils stops at the first link that it cannot read, so each link gets a call of its own.
is_used() {
  is_in_units "$1" || grep -rqsF "$1/" /etc/systemd/system/peercron*.d ||
    printf '%s\n' /proc/[0-9]*/exe | xargs -n 1 readlink | grep -F "$1/" >/dev/null
}

# Deletes the old builds that nothing uses. Fails if one is left.
prune() {
  status=0
  for folder in "$home"/[0-9]*; do
    if [ ! -d "$folder" ] || [ "$folder" = "$build" ] || [ "$folder" = "$(readlink "$home/current")" ]; then
      continue
    elif is_used "$folder"; then
      status=1
    else
      # Without its interpreter, a half deleted folder counts as absent.
      rm -f "$folder/bin/python3"
      rm -rf "$folder"
    fi
  done
  return $status
}

# That unit only goes on with the last call of this script, so the policy does not protect it.
stop_pruning() {
  if has_systemd && systemctl is-active --quiet peercron-prune.service; then
    systemctl daemon-reload
    systemctl stop peercron-prune.service
  fi
}

activate() {
  # The script of the last build would take the new folder for an old one.
  stop_pruning
  # A reinstallation finds the folder of this build, and processes may use it.
  if [ ! -e "$build/bin/python3" ]; then
    rm -rf "$build" "$home/new"
    cp -al "$home/package" "$home/new"
    mv -T "$home/new" "$build"
  fi
  rm -f "$home/next"
  ln -s "$build" "$home/next"
  # The mv of uutils may refuse to replace a link to a folder.
  mv -T "$home/next" "$home/current" 2>/dev/null || { rm -f "$home/current" && mv -T "$home/next" "$home/current"; }
  if is_in_units "$home"; then
    "$build/bin/peercron" service upgrade
  fi
  if ! prune && has_systemd && permits peercron-prune.service start; then
    systemctl daemon-reload
    systemctl start peercron-prune.service
  fi
}

deactivate() {
  if is_in_units "$home"; then
    "$home/package/bin/python3" -I -m peercron service uninstall
  fi
  stop_pruning
  rm -rf "$home/current" "$home/new" "$home/next"
  # A service that the policy has kept running needs its files. The next installation deletes them.
  if has_systemd && systemctl is-active --quiet peercron.service peercron-worker.service; then
    build=
    prune || echo "$home keeps the files of the running service; delete it when you have stopped that"
  else
    rm -rf "$home"/[0-9]*
  fi
}

case ${1-} in
  activate) activate ;;
  deactivate) deactivate ;;
  prune) until prune; do sleep 30; done ;;
  *) echo "usage: $0 activate|deactivate|prune" >&2 && exit 2 ;;
esac
