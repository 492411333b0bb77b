#!/bin/sh
# Written by `peercron service install`, into /etc/needrestart/restart.d with the name of a unit. An upgrade replaces it.
#
# needrestart calls it instead of `systemctl restart`, which would end HTTP calls and runs without a lost_after.
# After SIGUSR1, the process exits when it has no such run, and systemd starts it again.
unit=${0##*/}
if [ "$(systemctl show --property=Restart --value "$unit")" = always ]; then
  exec systemctl kill --kill-who=main --signal=SIGUSR1 "$unit"
fi
exec systemctl restart "$unit"
