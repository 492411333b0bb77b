"""All limits of replicated data. The assertions at the end check limits that depend on each other."""

from __future__ import annotations

NAME_LENGTH_MAX = 128
JOBS_MAX = 200_000
MEMBERS_MAX = 32
#: At most this many application processes of one node count for `concurrency.per_node` and for shards.
ATTACHED_PROCESSES_MAX = 32
WORKERS_MAX = 2_048
#: A run goes to the best of this many workers that have room for it.
WORKERS_COMPARED = 32
#: For this many `where` filters of a group, each member remembers which workers match.
FILTERS_KEPT_PER_GROUP = 256
#: Maximum number of groups in a job's `workers`.
GROUPS_PER_JOB_MAX = 16
#: Shortest and longest lease of a worker's session.
WORKER_LEASE_MS_MIN = 100
WORKER_LEASE_MS_MAX = 600_000
#: How many removed workers the cluster remembers. One that is forgotten needs a valid token to join again.
REMOVED_WORKERS_KEPT = WORKERS_MAX
#: One command removes at most this many offline workers, so that it is applied quickly.
WORKERS_REMOVED_AT_ONCE = 256
#: Maximum number of attempts of one run. If the last one fails or is lost, the run ends without another retry.
ATTEMPTS_MAX = 16
#: Largest `retry.max` of a job: all attempts except the first can be retries.
RETRIES_MAX = ATTEMPTS_MAX - 1
#: Values of `retry_after_ms` that are no pause: the job wants no retry, or one after its usual pause.
NO_RETRY = -1
USUAL_PAUSE = -2
#: Default, smallest and largest value of a node's setting `runs_max`, which limits the live attempts of the node.
NODE_RUNS_MAX = 512
NODE_RUNS_MAX_MIN = 1
NODE_RUNS_MAX_MAX = 8_192
#: Maximum number of attempts that are assigned to one node and have not started yet. At this limit, the node gets no
#: more attempts until one of them has started or ended.
NODE_UNSTARTED_MAX = 16
#: For NODE_UNSTARTED_MAX, this many HTTP or TCP calls count as one attempt. Calls start no process, so they cannot
#: starve the node of CPU time. A call with at_most_once counts as a whole attempt.
CALLS_PER_UNSTARTED = 4
#: When a command frees capacity on a node, `apply` immediately tries to start up to this many of the runs that wait for
#: the node. The planner places the remaining runs later.
ROOM_TRIES_MAX = 4
#: Upper limit of a job's `processes_max`.
PROCESSES_MAX_MAX = 32_768
#: How many missing job classes are remembered per node. Beyond this, the class that was reported first is forgotten,
#: and the node may get jobs of that class again.
LACKING_KEPT = 256
#: Ended runs kept in full per job. Older ones remain as ledger entries.
RUNS_KEPT_PER_JOB = 20
#: Total size of the ended runs that are kept for all jobs. Each job has an equal share, and always keeps its last run.
RUNS_KEPT_BYTES = 256 << 20
#: Lists of runs show the live runs, and this many of the newest runs of all jobs together.
RECENT_RUNS_KEPT = 10_000
#: Ledger entries kept per job, and over all jobs. Each job has an equal share of the total; the oldest entries are
#: dropped first.
LEDGER_KEPT_PER_JOB = 1_000
LEDGER_KEPT = 2_000_000
#: Maximum number of live runs of one job. At this limit, slots are skipped; see also `queries.slots.waiting_work`.
LIVE_RUNS_PER_JOB_MAX = 256
#: Maximum number of live flows that one job has begun. All of them may wait at the same step.
LIVE_FLOWS_PER_JOB_MAX = LIVE_RUNS_PER_JOB_MAX
#: How many deleted jobs keep their runs and ledger. Beyond this, the jobs that were deleted first are dropped as soon
#: as they have no live run.
DELETED_JOBS_KEPT = 256
#: A deleted job can return for this long. Meanwhile it does not count towards DELETED_JOBS_KEPT.
RETURN_MS_MAX = 30 * 86_400_000
#: Number and total size of the deleted jobs that can return. Beyond them, the first ones deleted no longer can.
RETURNABLE_JOBS_MAX = 20_000
RETURNABLE_JOBS_BYTES = 128 << 20
#: Earlier revisions that a job keeps besides its current one.
REVISIONS_KEPT_PER_JOB = 50
#: Total size of the earlier revisions of all jobs. Beyond it, a job that changes drops its oldest revisions. Each job
#: always keeps the revision before its current one.
REVISIONS_KEPT_BYTES = 64 << 20
#: Maximum number of jobs in one ApplyJobs command. Checking and storing that many jobs blocks the event loop for some
#: tens of milliseconds.
JOBS_PER_APPLY_MAX = 5_000
#: Maximum number of jobs in a job file that is uploaded in parts. Each part is checked when it arrives, but all jobs
#: are stored in one step. If all of them are new, that blocks the event loop for several hundred milliseconds.
JOBS_PER_FILE_MAX = 20_000
#: Maximum number of owners whose jobs one change prunes.
PRUNED_OWNERS_MAX = 1_000
#: Maximum number of other owners whose `apply` names a job that is in none of their files.
LINKED_OWNERS_MAX = 4
#: Maximum number of former names of one job in a file.
MOVED_FROM_MAX = 8
#: Maximum number of job files that are being uploaded in parts at the same time.
STAGED_FILES_MAX = 4
#: An incomplete job file that has received nothing for this long is dropped when a part of another file arrives.
STAGED_FILE_IDLE_MS = 60_000
#: Queued runs of one job. At this limit, overlap = queue_all skips slots, and requests for more runs are refused.
QUEUED_SLOTS_MAX = 100
#: Ended backfills that are kept, over all jobs.
BACKFILLS_KEPT = 200
#: Successes that one repair can bring along from the history, because the ledger lacks them.
OLD_SUCCESSES_MAX = 2_000
#: Successes that a restore or a recovery can bring along from the time that it loses.
LOST_SUCCESSES_MAX = 2 * JOBS_MAX
#: Mode queue: maximum number of live runs that the slots of one job create. At this limit, further slots are skipped.
#: The rest of LIVE_RUNS_PER_JOB_MAX stays free for items that clients put into the job's queue.
POSTED_RUNS_MAX = LIVE_RUNS_PER_JOB_MAX - QUEUED_SLOTS_MAX
#: Slots in one Fire command. If more slots are due, they take several commands.
SLOTS_PER_FIRE_MAX = 256
#: Many slots of a job can be due together, for example after a time without a leader. At most this many of them, the
#: newest, get a ledger entry each. The older ones share one entry, because the ledger has no room for more.
GAP_SLOTS_MAX = LEDGER_KEPT_PER_JOB - 1
#: Upper limit of a job's `misfire.max`.
MISFIRE_REPLAY_MAX = 100

OUTPUT_TAIL_BYTES_MAX = 2_048
#: A line of a crontab reports this much of its standard error.
ERROR_OUTPUT_BYTES_MAX = 1_024
#: An output is kept in segments of this size: the first one, and the newest ones.
OUTPUT_SEGMENT_BYTES = 1 << 20
#: How much of an attempt's output is kept by default, and the range of `keep.attempt_output_max`.
ATTEMPT_OUTPUT_BYTES = 16 << 20
ATTEMPT_OUTPUT_BYTES_MIN = 2 * OUTPUT_SEGMENT_BYTES
ATTEMPT_OUTPUT_BYTES_MAX = 1 << 30
REASON_LENGTH_MAX = 512
#: Size of a checkpoint. Each checkpoint is an entry of the log, and the next attempt of the run gets the last one.
CHECKPOINT_BYTES_MAX = 64 * 1024
#: Length of "module:Class", the name of a job class.
TARGET_LENGTH_MAX = 512
#: Upper limit of a job's `memory_max` and `keep.output_max`: 128 TiB, the size of a process's address space.
MEMORY_BYTES_MAX = 1 << 47
#: Smallest `keep.history` and `keep.output` of a job.
KEEP_MS_MIN = 3_600_000
#: Smallest `keep.output_max` of a job. The beginning and the end of its newest output stay in any case.
KEEP_OUTPUT_BYTES_MIN = 1 << 20

OWNER_LENGTH_MAX = 512
ADDRESS_LENGTH_MAX = 512
TAGS_MAX = 64
DESCRIPTION_LENGTH_MAX = 4_096
EXPRESSION_LENGTH_MAX = 512
URL_LENGTH_MAX = 8_192
#: Length of a path of a file, as on Linux.
PATH_LENGTH_MAX = 4_096
#: The last millisecond of the year 9999. Python's `datetime` supports no later instants.
INSTANT_MS_MAX = 253_402_300_799_999
#: One planning turn fires the due slots of at most FIRES_PER_PLAN_MAX jobs, and examines at most
#: PLACEMENTS_PER_PLAN_MAX waiting runs. In addition, it places the runs that wait for a node whose capacity is
#: free again.
FIRES_PER_PLAN_MAX = 64
PLACEMENTS_PER_PLAN_MAX = 64
#: One PlaceRun places at most this many shards, which takes a few milliseconds.
SHARDS_PER_PLACEMENT_MAX = 64
#: Shards that share the PlaceRun of another one: in one planning turn, and in all commands without a result. A member
#: may apply all of the latter in one turn.
MORE_SHARDS_PER_PLAN_MAX = 4 * (SHARDS_PER_PLACEMENT_MAX - 1)
MORE_SHARDS_IN_FLIGHT_MAX = 2 * MORE_SHARDS_PER_PLAN_MAX
#: One planning turn resumes at most this many jobs whose timed pause has ended.
RESUMED_PER_PLAN_MAX = 64
#: One planning turn computes the next slot of at most this many new or edited jobs. Jobs with due slots have their own
#: limit, FIRES_PER_PLAN_MAX.
CURSORS_READ_PER_PLAN_MAX = 64
#: A new leader must examine all jobs, waiting runs and locks once. It examines at most this many of each kind in one
#: planning turn, which takes a few milliseconds.
JOBS_SEEN_PER_PLAN_MAX = 1_000
#: Once a planning turn has collected this many due slots from all jobs, the remaining jobs wait for the next turn.
SLOTS_LISTED_PER_PLAN_MAX = 1_024
#: Proposed commands whose result is not known yet. At this limit, the planner proposes no more.
PLANS_IN_FLIGHT_MAX = 256
CALENDARS_MAX = 256
CALENDAR_RULES_MAX = 1_000
#: Length of a calendar rule, which has at most two dates.
CALENDAR_RULE_LENGTH_MAX = 32
CALENDARS_PER_JOB_MAX = 16
#: A slot on an excluded day moves by at most this many days.
MOVE_DAYS_MAX = 31
#: A job remembers this many edits of its calendars, each for the slots of this many days before it.
FORMER_CALENDARS_KEPT = 32
FORMER_DAYS_KEPT = 3 * 366
#: Backlogs of one job. Each edit of its schedule can add two, and the leader decides them at once.
BACKLOGS_MAX = 16
#: Cron expressions of one job.
EXPRESSIONS_PER_JOB_MAX = 16
#: The latest `not_before` and `not_after`: the end of the year 8999.
SCHEDULE_DATE_MS_MAX = 221_845_392_000_000 - 1
EXIT_CODE_MAX = 255
POOLS_MAX = 1_000
#: Size of one stored secret, and of all that one attempt gets. These must fit into a line to the guardian.
SECRET_VALUE_BYTES_MAX = 64 * 1024
ATTEMPT_SECRETS_BYTES_MAX = 4 * SECRET_VALUE_BYTES_MAX
#: Sum of `Ciphertext.weight` over all stored secrets.
SECRETS_WEIGHT_MAX = 16 << 20
POOL_SIZE_MAX = 100_000
#: The largest number of starts in the rate of a pool, and its longest period.
RATE_COUNT_MAX = 10_000
RATE_PERIOD_MS_MAX = 86_400_000
#: Before a run gets a place in its pool, at most this many earlier runs that cannot use the place are examined. Runs
#: of one job that wait alike count as one.
POOL_RUNS_COMPARED_MAX = 256
#: Maximum number of access tokens, and the longest lifetime (ten years) of a token that expires.
TOKENS_MAX = 1_000
TOKEN_MS_MAX = 3_660 * 24 * 3_600_000
#: The same for personal tokens. They are counted apart, so that they never keep an administrator from making a token.
PERSONAL_TOKENS_MAX = 1_000
PERSONAL_TOKEN_MS = 12 * 3_600_000
#: Maximum number of namespaces with settings, and of the worker groups, pools, channels and proxy groups of each.
NAMESPACES_MAX = 1_000
NAMESPACE_ENTRIES_MAX = 100
#: The cluster remembers this many names of namespaces whose settings were deleted.
ENDED_NAMESPACES_KEPT = 10_000
#: Maximum length of the name of a group that a sign-in proxy sends.
PROXY_GROUP_LENGTH_MAX = 256
#: Maximum number of scopes like jobs@shop in one token.
CONFINED_SCOPES_MAX = 400
#: Maximum size of the names of all groups of one person.
GROUPS_BYTES_MAX = 32 * 1024
#: Maximum number of upstream jobs (AFTER_MAX) and of downstream jobs (FOLLOWERS_MAX) that one job can have.
AFTER_MAX = 64
FOLLOWERS_MAX = 1_000
#: Ended flows that are kept: their maximum number per job, and their maximum size over all jobs. Each job gets an equal
#: share of this size.
FLOWS_KEPT_PER_JOB = 50
FLOWS_KEPT_BYTES = 64 << 20
#: Unrepaired flows that are kept besides these: their maximum number per job, and their size with their runs over all
#: jobs. Beyond that size, the job with the most bytes drops its oldest. At most FLOWS_KEPT_PER_JOB are flows of slots.
UNREPAIRED_FLOWS_PER_JOB_MAX = 1_000
UNREPAIRED_FLOWS_BYTES = 64 << 20
#: Runs that an unrepaired flow keeps of each step.
UNREPAIRED_RUNS_PER_STEP_MAX = 3
#: Decided slots that a join keeps. All joins share JOIN_ENDS_KEPT, the number of upstream ends in these slots.
NIGHTS_KEPT_PER_JOB = 128
JOIN_ENDS_KEPT = 200_000
#: Ends of upstream jobs that can wait at one join. Beyond this, the join is skipped for the slot of the oldest.
JOIN_ENDS_WAITING_MAX = 2_000
#: Size of the results in the ends that wait at one join, and also in the slots that it keeps.
JOIN_RESULTS_BYTES_MAX = 4 << 20
#: How many slots one command decides.
NIGHTS_PER_PAIRING_MAX = 16
#: After a backfill of one upstream job, a slot waits this long for a backfill of the others.
PARTNER_WAIT_MS = 600_000
#: Size of the result that a run can leave for later steps of its flow, and of all results in one flow together.
RESULT_BYTES_MAX = 16 << 10
RESULTS_PER_FLOW_BYTES_MAX = 256 << 10
#: Maximum number of alert channels, and maximum length of a channel's address, URL or command.
CHANNELS_MAX = 100
CHANNEL_TARGET_LENGTH_MAX = 2_000
#: How many notices can wait for one channel, and how long a notice can wait while the channel fails. Beyond these
#: limits, notices are dropped, and counted in `Channel.dropped`.
NOTICES_MAX = 2_000
#: Notices that close incidents at PagerDuty may exceed NOTICES_MAX, until this many notices wait for the channel.
INCIDENT_ENDS_MAX = 20_000
NOTICE_AGE_MS_MAX = 86_400_000
#: Number of silences that can exist at the same time.
SILENCES_MAX = 100
#: Number of problems that a node reports in one command.
PROBLEM_REPORTS_MAX = 100
#: The problem of a lost node names at most this many of the runs that were hit.
RUNS_OF_LOST_NODE_KEPT = 20
#: The problem of a failing job remembers this many of the items that still wait: the first ones, and the last.
FAILING_ITEMS_KEPT = 256
#: Longest time in `expect`: ten years. A schedule for 29 February can have a gap of eight.
EXPECT_MS_MAX = 3_660 * 86_400_000
#: Longest duration of a job's pause. A pause without a duration lasts until a user resumes the job.
PAUSE_MS_MAX = 366 * 86_400_000
#: If the first job of a flow gets no run for a slot, each later job of the flow gets a ledger entry that says so. One
#: command writes at most this many of these entries.
STEPS_TOLD_MAX = 1_000

ENV_ENTRIES_MAX = 256
CONTAINER_MOUNTS_MAX = 64
#: Parameters of one run: their number, and the bytes of their names and values together.
PARAMS_MAX = 64
PARAMS_BYTES_MAX = 16 * 1024
#: The descriptions, choices and patterns of one job's params together, and the choices of one param.
DECLARED_PARAMS_BYTES_MAX = 16 * 1024
CHOICES_MAX = 256
#: The patterns of one job together, as `expressions.patterns.size_of` counts them, and the characters of a value that
#: has a pattern. Their product bounds the steps in which `apply` checks the params of a run.
PATTERNS_SIZE_MAX = 1_024
PATTERN_VALUE_LENGTH_MAX = 512
#: Groups within groups of a pattern.
PATTERN_DEPTH_MAX = 16
#: The steps, as `expressions.patterns.Matcher` counts them, for the params of all runs that one command starts.
PATTERN_STEPS_MAX = 2_000_000
#: Total size of the texts of one task, such as a command and its variables, or an HTTP body and its headers.
ARGUMENT_BYTES_MAX = 64 * 1024
#: Size of the body of a webhook call, and of one part of it. All parts but the last go through the log before the
#: `CallHook` command.
PAYLOAD_BYTES_MAX = 1 << 20
PAYLOAD_PART_BYTES_MAX = 128 * 1024
#: Bytes of all webhook payloads together, including unfinished uploads. If there is no room for a new payload, the
#: oldest payloads of ended runs are dropped.
PAYLOADS_BYTES_MAX = 128 << 20
#: Overhead that is added to the size of each payload when the total is checked against PAYLOADS_BYTES_MAX.
PAYLOAD_ROW_BYTES = 512
#: An upload of a payload can be dropped when no further part has arrived for this long.
PAYLOAD_UPLOAD_MS_MAX = 60_000
#: Maximum length of each of these texts of a webhook call: the event name, the event id, and the body's media type.
EVENT_TEXT_LENGTH_MAX = 128
#: Maximum number of names in `Payload.left_out`, which lists the fields of a webhook call that did not become params.
LEFT_OUT_NAMED_MAX = 64
#: How many removed members the cluster remembers. If one of them comes back, it is told that it was removed.
REMOVED_KEPT = 256
#: How many forced recoveries the state remembers. A member that returns from before them merges its whole history.
RECOVERIES_KEPT = 8
#: How many names of former members are kept. The history and job definitions can still refer to these members.
FORMER_NAMES_KEPT = 1_000
#: A restored snapshot or a recovery begins a new generation of the cluster. The low GENERATION_SHIFT bits of a log
#: index count the commands of a generation, which allows 10^12 commands. The higher bits count the generations.
#: GENERATION_MAX keeps every index below 2^53, so that JavaScript can represent it exactly.
GENERATION_SHIFT = 40
GENERATION_MAX = (1 << 53 >> GENERATION_SHIFT) - 1
#: The restore of another cluster's snapshot skips this many generations, which that cluster may have begun since.
UNKNOWN_GENERATIONS = 32
#: How many results of proposals are kept per member session. A proposal that is sent again gets its stored result.
RESULTS_PER_SESSION_MAX = 8_192
#: A snapshot that is being restored: size of a part, total size, and number of parts. Every member holds all parts in
#: memory, in addition to the state that is decoded from them.
RESTORE_PART_BYTES_MAX = 128 * 1024
RESTORE_BYTES_MAX = 1 << 30
RESTORE_PARTS_MAX = 65_536
#: Largest deviation of a member's wall clock from the median of all members. A member whose clock is further off does
#: not act as leader, and starts no attempts in its slices.
CLOCK_BOUND_MS = 1_000
#: The cluster's time is wrong if it is more than this ahead of most clocks.
TIME_AHEAD_MS_MAX = 5 * CLOCK_BOUND_MS
#: After a rewind, a job remembers this many slots that ran too early. Further ones are remembered as one period.
EARLY_SPANS_MAX = 2 * LEDGER_KEPT_PER_JOB
#: If nothing tells where a jump of the time has ended, the slots of this time before the ledger count as having run.
UNKNOWN_SLOTS_MS_MAX = 86_400_000
#: Length of the guard band: the last part of a slice, in which nothing runs. The band covers the greatest difference
#: between two clocks (2 * CLOCK_BOUND_MS) plus the time that a killed process takes to exit.
SLICE_GUARD_MS = 2_500
#: No attempt is started if less time than this is left before the guard band.
SLICE_ROOM_MS_MIN = 200
SLICE_MS_MIN = 2 * SLICE_GUARD_MS
SLICE_MS_MAX = 366 * 24 * 3_600_000
#: A new assignment of slices to nodes takes effect at the end of a slice, at least this long after the command that
#: made it. By then, every connected node knows the assignment.
SLICE_HANDOVER_MS = 10_000
#: Assignments of slices that are kept per job, including the current one. The oldest are dropped first.
SLICE_SHARES_KEPT = 16
#: In mode slice, a node's slots are found by searching the job's schedule: for the node's next slot, or for its due
#: slots that are not recorded yet. One search examines at most this many slots.
SLICE_SLOTS_SEARCHED_MAX = 2_000
#: One search for a node's next slot looks at most this far ahead. Limiting the number of slots is not enough to keep
#: the search short: with a rare schedule, such as 29 February, computing each slot takes milliseconds.
SLICE_SEARCH_AHEAD_MS_MAX = 366 * 86_400_000
#: In mode slice, each node reports its own slots. A node that has left the cluster or has not joined yet cannot do
#: that, so the leader records its due slots. One planning turn looks for such slots in at most this many jobs.
ABSENCES_PER_PLAN_MAX = 16
#: Slots in one RecordSlices. A node with more slots sends several commands.
SLICE_ENTRIES_PER_RECORD_MAX = 64
#: In mode slice, the report about a slot includes this many bytes from the end of the attempt's output.
SLICE_TAIL_BYTES_MAX = 512
#: A restore that receives nothing for this long is abandoned.
RESTORE_IDLE_MS_MAX = 600_000

KEY_BYTES_MAX = 512
VALUE_BYTES_MAX = 256 * 1024
KEYS_MAX = 1_000_000
#: Number and size of the latest changes of keys, which are kept for watchers. A watcher that is further behind must
#: list the keys again.
CHANGES_KEPT = 20_000
CHANGES_KEPT_BYTES = 32 << 20
#: Overhead per change. For CHANGES_KEPT_BYTES, the size of a change is the size of its key and value plus this.
CHANGE_BYTES_MIN = 100
#: How many of the newest events each member keeps. A reader that falls further behind misses events.
EVENTS_KEPT = 10_000
#: How many jobs get metrics counters of their own. All further jobs share one set of counters.
COUNTED_JOBS_MAX = 100
#: Largest integer that a key can be incremented to: the largest 64-bit integer.
NUMBER_MAX = (1 << 63) - 1
#: How many results of requests with an idempotency key are kept, for all clients together. If a request is sent again
#: after its result was dropped, it cannot be recognized as a duplicate.
ANSWERS_KEPT = 32_768
#: Maximum total number of leases: those of locks, deliveries, keys and client sessions.
LEASES_MAX = 500_000
LEASE_MS_MIN = 100
LEASE_MS_MAX = 366 * 24 * 3_600_000
#: Both limits of a lease's lifetime, as a text for messages.
LEASE_FORM = f"{LEASE_MS_MIN} ms to {LEASE_MS_MAX // 86_400_000} days"
#: Largest jitter: one day.
JITTER_MS_MAX = 24 * 3_600_000
#: Health checks of one job.
CHECKS_PER_JOB_MAX = 8
#: Maximum number of jobs that have health checks. One member may have to run the checks of all these jobs.
CHECKED_JOBS_MAX = 1_000
CHECK_INTERVAL_MS_MIN = 200
CHECK_INTERVAL_MS_MAX = 3_600_000
#: Largest `rise` and `fall` of a check.
CHECK_STREAK_MAX = 100
#: Maximum number of jobs whose triggers watch the same key, event or queue. A single command may start all of them.
LISTENERS_MAX = 256
CONDITION_LENGTH_MAX = 1_024
CONDITION_DEPTH_MAX = 32
#: A condition can read values of at most this many bytes. If it reads a key with a longer value, it is false.
CONDITION_VALUE_BYTES_MAX = 4_096
#: How deep arrays and objects may nest in JSON that `apply` reads. It is far below the recursion limit of any Python.
JSON_DEPTH_MAX = 100
#: Results of health checks in one ReportHealth command. A member with more results sends several commands.
HEALTH_REPORTS_MAX = 64
HEALTH_DETAIL_LENGTH_MAX = 200
#: How many of the files that have started it a job with `on.file` remembers. An older one can start it again.
SEEN_FILES_PER_JOB_MAX = 16
#: The fingerprints of such a file, and the nodes that are recorded as having seen it.
FILE_FINGERPRINTS_MAX = 4
FILE_OBSERVERS_MAX = 16
#: Maximum number of queues. Dead-letter queues can still be created beyond this limit.
QUEUES_MAX = 10_000
#: Items in all queues together, and the bytes of their payloads.
ITEMS_MAX = 1_000_000
ITEMS_BYTES_MAX = 512 << 20
#: Size of the payload of one item.
ITEM_BYTES_MAX = 256 * 1024
PRIORITY_MAX = 1_000_000
DELAY_MS_MAX = 366 * 24 * 3_600_000
#: Defaults of a queue: the visibility timeout, and the deliveries of an item before it becomes a dead letter.
VISIBILITY_MS = 30_000
ATTEMPTS_PER_ITEM = 5
#: Largest `max_attempts` of a queue.
ATTEMPTS_PER_ITEM_MAX = 1_000
#: Maximum `retry.max` of a job that takes calls. Each retry of a call is a delivery.
CALL_RETRIES_MAX = ATTEMPTS_PER_ITEM_MAX - 1
#: Maximum number of items in one delivery, and maximum total size of their payloads.
RECEIVED_MAX = 256
RECEIVED_BYTES_MAX = 1 << 20
#: A queue remembers the unique keys of removed items, so that it can ignore a duplicate that is put later. It keeps
#: min(DONE_KEYS_KEPT_PER_QUEUE, DONE_KEYS_KEPT / number of queues) of these keys.
DONE_KEYS_KEPT_PER_QUEUE = 10_000
DONE_KEYS_KEPT = 1_000_000
#: Largest payload of a queue item that is passed in an environment variable. Linux accepts at most 128 KiB.
ITEM_VARIABLE_BYTES_MAX = 100 * 1024
#: Size of all headers of a call, as JSON. In Base64 they must fit into one header of HTTP.
CALL_HEADERS_BYTES_MAX = 4 * 1024
#: How long the result of a call is kept by default, and at most.
KEEP_RESULT_MS = 3_600_000
KEEP_RESULT_MS_MAX = 366 * 24 * 3_600_000
#: Size of all results of calls together. Beyond it, the oldest ones are dropped early.
CALL_RESULTS_BYTES_MAX = 64 << 20
#: Memory of a result besides its texts, with its entries in the index.
CALL_RESULT_OVERHEAD_BYTES = 1_024
#: How many expired results a new result removes.
CALL_RESULTS_EXPIRED_AT_ONCE = 100
#: How many attempts of a call are kept, each as the name of its node.
CALL_NODES_KEPT = 100
#: A job runs the calls of this many earlier names of its function.
FORMER_TARGETS_KEPT = 8
#: One planning turn starts runs for at most this many queue items: for one job, and for all jobs together.
TAKEN_PER_JOB_MAX = 32
TAKEN_PER_PLAN_MAX = 256
#: To find the oldest available item of a queue, a search skips delayed items. It gives up after this many items.
OLDEST_SEARCHED_MAX = 100
#: Maximum number of dead letters that one ReplayItems command moves back to their queue.
REPLAYED_MAX = 1_000
#: The failures of a member are forgotten after this long without another failure.
FLAP_FORGOTTEN_MS = 3_600_000
#: A standby job returns to a member after the member has been healthy for a while. Each recent failure after the first
#: doubles the required time. This is the maximum number of doublings.
FLAP_DOUBLINGS_MAX = 5
#: The doubling (see FLAP_DOUBLINGS_MAX) raises the required time to at most this value. If a job's `failback_after` is
#: already longer, it is neither doubled nor shortened.
FAILBACK_HOLD_MS_MAX = 3_600_000
#: Maximum numbers of locks in use, of waiters for one lock, and of waiters for all locks together.
LOCKS_MAX = 100_000
LOCK_WAITERS_MAX = 4_096
LOCK_WAITING_MAX = 200_000
#: Permits of a semaphore.
PERMITS_MAX = 10_000
#: Default lock delay: how long a lost grant blocks the lock. The old holder may still have requests to the protected
#: resource in flight. The delay lets them arrive before the next holder starts.
LOCK_DELAY_MS = 500
#: Longest lock delay that a client can choose.
LOCK_DELAY_MS_MAX = 3_600_000
#: With `lock_per`: the length of the digest that replaces a value, and the longest name that leaves room for it.
LOCK_DIGEST_LENGTH = 32
LOCK_PREFIX_LENGTH_MAX = NAME_LENGTH_MAX - len(".") - LOCK_DIGEST_LENGTH
#: Deadlock detection gives up after it has examined this many waits, so it may miss a deadlock. The requests in such a
#: deadlock wait until they time out.
DEADLOCK_WAITS_MAX = 20_000
#: The message about a deadlock names at most this many owners.
DEADLOCK_NAMED_MAX = 8
#: Maximum number of grants that one planning turn proposes: for all locks, and for one lock.
GRANTS_PER_PLAN_MAX = 128
GRANTS_PER_LOCK_MAX = 64
#: How long the ready shards of a parallel run wait at the barrier for the other shards. After this time, the ready
#: shards start alone, provided that their number reaches the job's quorum.
BARRIER_MS_MAX = 30_000
#: The largest number in `shards`.
SHARDS_MAX = WORKERS_MAX
#: In a run with more than SHARDS_SHOWN_MAX shards, only failures are events, and only the first SHARD_TAILS_KEPT failed
#: shards keep their output.
SHARDS_SHOWN_MAX = MEMBERS_MAX
SHARD_TAILS_KEPT = 32
#: The largest number in `max_failures`.
FAILURES_ALLOWED_MAX = 10_000
#: Maximum length of a job's node filter (`where`) in characters, and its maximum nesting depth.
WHERE_LENGTH_MAX = 1_024
WHERE_DEPTH_MAX = 32

TIMEOUT_MS_MAX = 30 * 24 * 3_600_000
#: Longest time for which an attempt can outlive its session.
LOST_AFTER_MS_MAX = TIMEOUT_MS_MAX
EVERY_MS_MIN = 100

assert RUNS_KEPT_PER_JOB <= LEDGER_KEPT_PER_JOB
#: Sessions of schedulers inside applications.
SCHEDULERS_MAX = 10_000
#: A stored job of an application, as JSON.
APPLICATION_DATA_BYTES_MAX = 64 * 1024
#: A scheduler that has missed more deletions than this reads all jobs again.
DELETED_APPLICATION_JOBS_KEPT = 1_000
#: A slot cannot be claimed earlier than this. Otherwise one wrong clock could move the cursor far ahead.
CLAIM_AHEAD_MS_MAX = 60_000
#: Instants that processes name at their start count as one if they are closer than this.
STARTED_TOGETHER_MS = 60_000
#: An application job is stalled if no process has claimed its slot for this long.
APPLICATION_JOB_OVERDUE_MS = 60_000
#: An application job is deleted this long after its end, or after a slot that its running application has not claimed.
APPLICATION_JOB_KEPT_MS = 86_400_000
#: The same, if the application does not run. Stored jobs are kept.
UNCLAIMED_JOB_KEPT_MS = 7 * 86_400_000

assert APPLICATION_JOB_OVERDUE_MS < APPLICATION_JOB_KEPT_MS <= UNCLAIMED_JOB_KEPT_MS
assert LEDGER_KEPT // JOBS_MAX >= 10
assert MISFIRE_REPLAY_MAX <= SLOTS_PER_FIRE_MAX <= LEDGER_KEPT_PER_JOB
assert QUEUED_SLOTS_MAX <= LIVE_RUNS_PER_JOB_MAX <= LEDGER_KEPT_PER_JOB
assert SLOTS_PER_FIRE_MAX <= GAP_SLOTS_MAX < LEDGER_KEPT_PER_JOB
assert GAP_SLOTS_MAX <= SLOTS_LISTED_PER_PLAN_MAX
assert 2 * CLOCK_BOUND_MS < SLICE_GUARD_MS
assert SLICE_GUARD_MS + SLICE_ROOM_MS_MIN < SLICE_MS_MIN
assert SLICE_TAIL_BYTES_MAX <= OUTPUT_TAIL_BYTES_MAX
assert GAP_SLOTS_MAX < SLICE_SLOTS_SEARCHED_MAX
assert FIRES_PER_PLAN_MAX + PLACEMENTS_PER_PLAN_MAX + CURSORS_READ_PER_PLAN_MAX < PLANS_IN_FLIGHT_MAX
assert CHANGE_BYTES_MIN + KEY_BYTES_MAX + VALUE_BYTES_MAX <= CHANGES_KEPT_BYTES
assert GRANTS_PER_LOCK_MAX <= GRANTS_PER_PLAN_MAX < PLANS_IN_FLIGHT_MAX
assert LOCK_WAITERS_MAX <= DEADLOCK_WAITS_MAX
assert NODE_RUNS_MAX_MIN <= NODE_RUNS_MAX <= NODE_RUNS_MAX_MAX
assert LOCK_DELAY_MS <= LOCK_DELAY_MS_MAX
assert RESTORE_PART_BYTES_MAX <= RESTORE_BYTES_MAX <= RESTORE_PART_BYTES_MAX * RESTORE_PARTS_MAX
assert PAYLOAD_PART_BYTES_MAX <= PAYLOAD_BYTES_MAX < PAYLOADS_BYTES_MAX
assert 100 * (ITEM_VARIABLE_BYTES_MAX + 4 * RESULT_BYTES_MAX) < CALL_RESULTS_BYTES_MAX
assert ITEM_BYTES_MAX <= RECEIVED_BYTES_MAX <= ITEMS_BYTES_MAX
assert DONE_KEYS_KEPT // QUEUES_MAX >= 100
#: The cluster remembers the order of so many versions of imported modules, and the versions of so many modules of one
#: node. A further module is imported without a comparison.
CODE_VERSIONS_KEPT = 2_048
NODE_MODULES_MAX = 256
