"""Runs attempts as processes, HTTP calls and TCP exchanges, and guarantees that they end when they must.

    node ── socket ── guardian ── one shepherd for each attempt ── the command and all processes that it starts

The node decides what runs. The *guardian* is a small process in its own Unix session. The guardian gives each attempt
to a *shepherd*, and ends the attempt at its timeout, or when the node's lease ends. The shepherd
starts the command, writes its output to a file of limited size, and reaps all processes of the attempt. A shepherd may
serve several attempts, one after another, because forking a new shepherd takes longer than running a short attempt.

An attempt is *extended* if the log has given it a `lost_after`. Its `stop_at` and `kill_at` are then that much
later than the lease's, and it outlives the node's process. The next node starts its own guardian, and adopts such
attempts from the old one (`guardian_client/old_guardians.py`). Under systemd, each guardian has its own unit
(`guardian_client/unit.py`).

Commands of the users that the service names run in units of their own, each under a *keeper* (`job_users/`).

If one of these processes hangs or dies, the others still end the attempts:

| failure                     | what ends the attempts                                                                 |
|-----------------------------|----------------------------------------------------------------------------------------|
| node killed or restarted    | the guardian: at once, because its socket to the node closes; extended attempts at     |
|                             | their deadlines, unless the next node adopts them                                      |
| node stopped, or its unit   | the guardian, at once: on the node's order, or on SIGTERM if the node is gone          |
| node hangs, is stopped or   | the guardian, at the attempt's deadlines: TERM at `stop_at`, KILL at `kill_at`         |
| cut off from the cluster    |                                                                                        |
| guardian killed             | each shepherd ends its own attempt at once; the node starts a new guardian             |
| guardian hangs              | each shepherd at `kill_at`: it reads the lease from shared memory, and adds its value  |
| old guardian hangs          | the next node kills it, and waits until its attempts are dead                          |
| shepherd killed             | the kernel kills the process groups that the shepherd has found (`death_signal.py`);   |
|                             | the guardian kills all other processes of the attempt                                  |
| disk hangs                  | the guardian, which does not use the disk; only the attempts that write are affected   |
| node, guardian and shepherd | the kernel, likewise; systemd kills the rest (`guardian/activation.py`), or else the   |
| killed together             | node at its next start, by the records in `attempts/`, before it runs anything         |

Job classes run in *class processes*: Python processes that the guardian starts like commands. Some class processes have
already imported the classes and wait, without a lease or work. A waiting class process is assigned one attempt, and
exits when that attempt ends. On the node of an application, job classes can also run in the application's processes
(`attached/`). A plain function that would run there but for its timeout may leave its class process to the next attempt
(`job_classes/reused_processes.py`).

Rules for this package:
1. The guardian never blocks: not on the disk, on a starting program or on the node. Only while it has no node does it
   touch a file: its socket.
2. The processes of an attempt are found as descendants of its shepherd, not by group, session or environment. The
   shepherd adopts orphans, so a process cannot escape by setsid, a double fork or an empty environment. Processes that
   another service starts (`docker run`, `at`) are not part of the attempt. If guardian and shepherd were both killed,
   the node has to find the processes with the records in `attempts/`. It then misses a process that was orphaned, has
   emptied its environment, *and* is in a group that the shepherd had not found yet.
3. A signal is sent through a pidfd, after a check of the process's start time. So a process that reuses the pid is
   never hit.
4. An attempt is reported as ended only when none of its processes is left, except those that the job leaves running in
   the background, and a class process in which nothing of the attempt runs any more.
5. Guardian, shepherd and the modules that they import use only the standard library and light modules, because they are
   forked often.
"""
