"""`--work control`: rates, priorities, keys and parts, under faults, edits and repairs.

Eight jobs share two pools and two locks. Three members run them, and two workers in every second seed. The `users`
edit, cancel, retry and backfill, while nodes stall, die, restart or are cut off. The checks are these:

1. No period has more real starts than the pool's rate allows. Exempt are grants from before a first rate or a longer
   period. If the leaders' clocks differ, a period may be that much shorter.
2. Without faults, a backlog of runs, items or parts reaches nine tenths of the rate.
3. No run takes a place that an earlier one in the pool's order could use; a retry gets half a second to arrive. A job
   takes at most one item more than its pool has free places, unless an item is more urgent than those it has taken.
4. No two attempts with the same lock and value, or of the same group, are alive together. A group keeps its order.
5. Each element has one outcome in each run, and never starts after its success. The next step gets each result at its
   position.
6. After the faults, a run that lacks nothing starts within 3 s. All runs and flows end, and each item succeeds.

The checks never read a pool's queue or its recorded starts, because those are what they judge.
"""
