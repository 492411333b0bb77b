"""An operator who makes everyday mistakes and follows the recipes of the manual, while the usual faults go on.

Three real voters and three real workers run seven jobs. In each seed the operator makes about two of the `mistakes`:
with names, data directories, addresses, removals, recoveries and restores. The checks are these:

1. No two attempts of a run, and no two runs of a job, are alive together. Exempt are `confirm-down` of a live host, and
   the attempts of an old cluster for which the manual makes no promise. The summary counts each as `limit …`.
2. No node calls the cluster healthy for 60 s between two planned slots.
3. After each mistake all nodes serve, and slots are planned. At the end each job has an attempt. The operator confirms
   that dead hosts are down, if their attempts have a `lost_after` of 60 s or more.
4. Without other faults, the log ends the attempts of a removed live node within 3 s of their death, and the orderly
   stop of a voter ends no run of a worker.

The guardian is simulated, so tests/e2e has copies on the same host and `kill -9` of a guardian. Voters have no faults
while a voter's directory is copied, because Raft cannot survive that.
"""
