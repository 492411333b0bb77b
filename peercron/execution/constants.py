"""The sizes, timeouts and intervals that all of execution uses. Relations between them are asserted at the end."""

from __future__ import annotations

from peercron.core.limits import (
    ATTEMPT_OUTPUT_BYTES_MIN,
    ERROR_OUTPUT_BYTES_MAX,
    NODE_RUNS_MAX,
    NODE_RUNS_MAX_MAX,
    OUTPUT_TAIL_BYTES_MAX,
    PROCESSES_MAX_MAX,
    RESULT_BYTES_MAX,
)

#: How many attempts a node may run in addition to the `runs_max` that the leader gives it. This reserve is for attempts
#: that the node starts itself in mode slice, and for attempts that have outlived their session. The node reports any
#: further attempt as lost, so that another node can run it.
RUNNING_MAX = NODE_RUNS_MAX
#: Maximum number of attempts that run on a node at a time, whatever its `runs_max` is.
RUNNING_MAX_MAX = NODE_RUNS_MAX_MAX
#: Default maximum of processes that an attempt may have at a time. An attempt with more processes is ended.
PROCESSES_MAX = 1024
#: How often the guardian reads the total number of threads on the host. This is a cheap way to see whether an attempt
#: may have too many processes.
TASK_COUNT_S = 0.1
#: How often the guardian counts the processes of each attempt. It counts sooner if the host has so many new threads
#: that an attempt may be close to its limit.
PROCESS_COUNT_S = 5.0
#: If the kernel cannot enforce `memory_max`, the shepherd measures its attempt's memory at this interval. The interval
#: grows if measuring would take more than the fraction MEMORY_COUNT_SHARE of the shepherd's time.
MEMORY_COUNT_S = 0.1
MEMORY_COUNT_SHARE = 0.05
#: With `background` = "kill" or "keep", the processes that outlive a command have this long to exit by themselves.
LEFT_BEHIND_S = 0.1
#: When an attempt ends, the guardian keeps its shepherd for a later attempt. It keeps at most IDLE_SHEPHERDS_MAX idle
#: shepherds, and ends each one that has been idle for IDLE_SHEPHERD_S.
IDLE_SHEPHERDS_MAX = 32
IDLE_SHEPHERD_S = 2.0
#: If a command ends within this time, the guardian gets one report of its start and end instead of two.
START_REPORT_S = 0.02
#: If this many ended attempts still have processes, the node starts no further attempt of the jobs that leave some.
BACKGROUND_MAX = 512
#: A text about processes or threads names at most this many of them.
PROCESS_NAMES_MAX = 5
#: `kill_descendants` sends KILL in at most this many rounds. Each round kills the processes that were forked during the
#: previous round.
SWEEP_ROUNDS_MAX = 8
#: Maximum number of ended attempts whose tokens are remembered, so that no attempt is started twice.
ENDED_REMEMBERED_MAX = 4 * RUNNING_MAX_MAX
#: Of this many outputs that the disk has refused, a node keeps the end in memory, until it can mail them.
UNWRITTEN_KEPT_MAX = 1_000
#: Maximum number of results that a guardian keeps until the log has them. Beyond it, the oldest one is dropped.
RESULTS_KEPT_MAX = RUNNING_MAX_MAX
#: A guardian without a node keeps results this much longer than their `lost_after`, because the log does not expire
#: attempts while the whole cluster is down. Then the guardian exits.
RESULT_WAIT_S = 3_600.0
#: A lease without an end lasts only as long as its node. Then this is its time between TERM and KILL.
LAST_LEASE_S = 0.5
#: When the only member halts, each attempt gets at least this `lost_after`, because only such attempts are adopted.
#: It is far less than the margin between the end of a lease and the expiry of its session.
LEAST_LOST_AFTER_S = 0.001
#: A halted node waits this long for its shepherds to say which attempts have filled the disk.
MEASURE_WAIT_S = 0.5
#: A halted node waits at most this long for its HTTP and TCP calls, which cannot outlive its process.
HALTED_CALLS_WAIT_S = 60.0
#: Maximum size of a message between node and guardian.
LINE_BYTES_MAX = 4 * 1024 * 1024
#: Maximum size of a message from the guardian to a running shepherd. If the description of an attempt is larger, the
#: guardian forks a new shepherd. That one needs no message, because it has a copy of the guardian's memory.
ASSIGNMENT_BYTES_MAX = 256 * 1024
#: Maximum size of a message from a shepherd to the guardian. It must hold the longest result and the longest output
#: tail, even if JSON escapes each of their bytes as 6 bytes.
REPORT_BYTES_MAX = 192 * 1024
#: Number of class processes that have imported the job classes and wait for an attempt. When one of them gets an
#: attempt, the node starts another class process.
CLASS_PROCESSES_WAITING = 2
#: Maximum number of modules that a waiting class process imports. It imports the most recently used ones.
CLASS_PROCESS_MODULES_MAX = 16
#: If a class process dies while it waits for an attempt, a new class process is started after this pause. The pause
#: doubles up to the maximum, and starts again from the minimum when a class process is used.
CLASS_PROCESS_PAUSE_S_MIN = 1.0
CLASS_PROCESS_PAUSE_S_MAX = 60.0
#: A class process that has served a plain function with a timeout waits this long for another run. At most
#: REUSED_IDLE_MAX of them wait, and the node remembers for REUSING_JOBS_MAX jobs that they may get one.
REUSED_IDLE_S = 120.0
REUSED_IDLE_MAX = 32
REUSING_JOBS_MAX = 4096
#: A class process is not used again if its runs have left it this much larger than its imports did.
REUSED_GROWTH_BYTES_MAX = 256 * 1024 * 1024
#: How long an attempt waits for a process of the application to attach. Then the node gives the attempt back.
ATTACH_WAIT_S = 30.0
#: Maximum run time of an import process, which imports the modules of --import and lists their jobs.
IMPORT_S_MAX = 60.0
#: If an import process gives no result, the next one starts after this pause.
IMPORT_PAUSE_S = 0.5
#: Maximum size of the JSON in which an import process returns the jobs of its modules.
IMPORT_BYTES_MAX = 4 * 1024 * 1024
#: Maximum number of messages that the guardian handles before it checks deadlines again.
MESSAGES_PER_TURN_MAX = 8
#: Maximum length of the text that says why an attempt ended as it did.
REASON_CHARS_MAX = 500
#: Maximum length of a URL in such a text.
REASON_URL_CHARS_MAX = 200

#: Maximum number of bytes of output that are read at once.
OUTPUT_CHUNK_BYTES = 64 * 1024
#: Maximum number of outputs, not counting running attempts. The setting `output_max` limits their total size.
OUTPUT_FILES_MAX = 10_000
#: The node removes old output files each time this many attempts have ended.
OUTPUT_PRUNE_EVERY = 200

#: An HTTP call reads the whole body of its response. It keeps this much of the beginning, and this much of the end.
HTTP_BODY_BYTES_MAX = 1024 * 1024
HTTP_BODY_END_BYTES_MAX = 256 * 1024
#: Maximum size of a body that `expect.json` checks. The node holds all of it in memory, and parses it in one step.
HTTP_JSON_BYTES_MAX = 4 * 1024 * 1024
#: Maximum size of the status line of a response, and of each header.
HTTP_HEADER_BYTES_MAX = 64 * 1024
#: Maximum number of headers of a response.
HTTP_HEADERS_MAX = 1_000
#: Maximum number of redirects that an HTTP call follows. curl has the same limit.
HTTP_REDIRECTS_MAX = 50
#: A TCP job stops reading the answer after this many bytes.
TCP_ANSWER_BYTES_MAX = 64 * 1024
#: Time limit for sending the data of a TCP job and reading the answer. It applies only if the job has no timeout.
TCP_ANSWER_S_MAX = 60.0
#: Maximum time to open a connection, for HTTP and TCP.
CONNECT_S_MAX = 30.0
#: TCP keepalive: after KEEPALIVE_IDLE_S of silence, the kernel probes a connection every KEEPALIVE_INTERVAL_S. It
#: closes the connection after KEEPALIVE_PROBES unanswered probes. It also closes the connection if sent data stays
#: unacknowledged for KEEPALIVE_IDLE_S + KEEPALIVE_PROBES * KEEPALIVE_INTERVAL_S (2 minutes).
KEEPALIVE_IDLE_S = 60
KEEPALIVE_INTERVAL_S = 15
KEEPALIVE_PROBES = 4
#: Time limit for saving the response of an HTTP or TCP call in the output file.
SAVE_OUTPUT_S_MAX = 1.0

#: Default maximum of processes in a container. It is higher than PROCESSES_MAX, because the engine counts threads too.
CONTAINER_PROCESSES_MAX = 4096
#: Time that a container engine has to answer a question, and to create a container. A pull has only the job's timeout.
ENGINE_ANSWER_S_MAX = 60.0
CREATION_S_MAX = 600.0
#: Of an engine's answer, this many bytes are read; of its error, this many characters are reported.
ENGINE_ANSWER_BYTES_MAX = 64 * 1024
ENGINE_ERROR_CHARS_MAX = 300
#: Time that an engine may take to notice the exit of a container.
EXIT_SETTLE_S = 2.0
#: If a client was killed while it created a container, the removal waits this long for the container to appear.
CREATION_SETTLE_S = 5.0
#: Time that an engine has to remove a container, and the pause between two tries. After that time the attempt ends
#: with a warning.
REMOVAL_S_MAX = 20.0
REMOVAL_PAUSE_S = 0.2
#: A removal that has failed is tried again in the background, this often and with this pause.
REMOVAL_LATER_TRIES = 720
REMOVAL_LATER_PAUSE_S = 5.0
#: How many containers of a dead guardian the node removes at a time.
REMOVALS_AT_A_TIME = 8
#: A container is killed this much before the lease's KILL deadline, because the engine needs time for it.
CONTAINER_KILL_LEAD_S = 0.3
#: After the order to kill, a runner may wait for a creation and then for a removal. Later, its shepherd kills it.
RUNNER_END_S_MAX = 2 * REMOVAL_S_MAX + 2 * EXIT_SETTLE_S
#: The shepherd then removes the container itself. After this time, the guardian treats the shepherd as hung.
CONTAINER_END_S_MAX = RUNNER_END_S_MAX + REMOVAL_S_MAX + EXIT_SETTLE_S

#: Pause before KILL is sent again, if processes are still alive. It doubles from the minimum to the maximum.
SWEEP_S_MIN = 0.02
SWEEP_S_MAX = 1.0
#: The guardian and the node check the deadlines of attempts at least this often. Sleeps and timers stop while the host
#: is suspended, but the clock for deadlines keeps running. So a longer sleep could overshoot a deadline by far.
WAIT_S_MAX = 1.0
#: How long the guardian waits for a shepherd's report after the last process of the attempt died. Then it kills the
#: shepherd, which probably waits for a disk that hangs.
REPORT_WAIT_S = 1.0

#: How often the node pings a guardian that has running attempts.
PING_S = 1.0
#: After this many unanswered pings, the node replaces the guardian. That ends all its attempts, so the node waits as
#: long as the cluster does for a silent host.
PINGS_UNANSWERED_MAX = 30
#: Maximum time that a guardian may take to start.
GUARDIAN_START_S = 15.0
#: How long a halted node without a guardian waits for one that keeps its results.
KEEPER_START_S = 4.0
#: Maximum time that the guardian of an earlier start may take to answer the node's connection.
ADOPTION_S = 5.0
#: Pause before a dead guardian is replaced. It doubles up to the maximum, and is reset after a minute without a death.
RESTART_S_MIN = 0.05
RESTART_S_MAX = 5.0
RESTART_RESET_S = 60.0

#: How long a starting node waits for the data directory's lock. If the node's previous process was killed a moment ago,
#: that process may still hold the lock.
NODE_LOCK_WAIT_S = 1.0
#: How long processes of an earlier guardian may take to end by themselves. Soon after that, the node kills them.
LEFTOVER_GRACE_S_MAX = 30.0
#: How long processes may take to die after the node has killed them.
LEFTOVER_KILL_S = 5.0

assert HTTP_BODY_BYTES_MAX + HTTP_BODY_END_BYTES_MAX < ATTEMPT_OUTPUT_BYTES_MIN, "each output has all that a call keeps"
assert (
    6 * (RESULT_BYTES_MAX + OUTPUT_TAIL_BYTES_MAX + ERROR_OUTPUT_BYTES_MAX) + 64 * REASON_CHARS_MAX <= REPORT_BYTES_MAX
)
assert SWEEP_S_MIN < SWEEP_S_MAX <= REPORT_WAIT_S
assert PINGS_UNANSWERED_MAX >= 2
assert TASK_COUNT_S < PROCESS_COUNT_S
assert PROCESSES_MAX <= PROCESSES_MAX_MAX
