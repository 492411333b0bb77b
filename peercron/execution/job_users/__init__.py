"""Runs commands as the users that `peercron service install --job-users` names.

    shepherd ── stand-in ── peercron-job-user.socket ── keeper, as root ── the command, as its user

Node, guardian and shepherd stay unprivileged and in their sandbox. The shepherd forks a *stand-in* instead of the
command. For each connection, systemd starts a *keeper* in a unit of its own. The keeper checks the user, opens a
session of PAM as cron does, and starts the command with the shepherd's pipes.

All that ends a command ends its stand-in, and so the command:

| event                | effect                                                                                        |
|----------------------|-----------------------------------------------------------------------------------------------|
| stand-in gets TERM   | the keeper sends TERM to all processes of the command                                         |
| stand-in dies        | the kernel kills the command's process group (`death_signal.py`), and the keeper all the rest |
| keeper dies          | systemd kills its unit, and then closes the connection, which ends the stand-in               |

The shepherd reports the attempt only after the keeper's last report. Until then the keeper holds the guardian's lock.

Every process of the node's user can connect, jobs included. So the keeper trusts nothing that it receives:
1. Only a list that root alone can write decides which users it takes.
2. Variables, paths and programs of the request are used only as that user.
3. It imports nothing and reads no secret on request. The shepherd has read the secrets, as the node's user.
4. It writes only to descriptors that are pipes, and changes the owner or the mode of none.
"""
