"""`--work days`: the troubles of an ordinary day, one at a time, with default settings.

One member or three run eight jobs, without workers. Runs begin just before each of the `troubles`: stalls, cuts,
crashes, slow syncs and jumps of clocks. Every fourth seed begins with the previous release on some or all nodes, and
upgrades them between its troubles. These nodes run the code of that release's wheel. The checks are these:

1. No two attempts of a run are alive together, and the log ends no live attempt. Exempt is an attempt on a stalled
   host, if its guardian kills it in the instant of waking.
2. No run is killed or starts twice. Exempt are attempts from before feature level 6, jobs whose `lost_after` is 0, a
   crash of the attempt's host, and a trouble of more than 20 s other than the stall of an only member. The summary
   counts each as `repeats …`.
3. No node calls the cluster healthy for 15 s between two planned slots.
4. Within 40 s of a trouble all nodes serve, and a slot runs. Nodes at the same index have the same state. The operator
   rewinds the time if no node can have seen the jump of the clocks.
"""
