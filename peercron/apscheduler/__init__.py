"""The interface of APScheduler 3 on a peercron cluster. To move a program to peercron, change its imports:

    from peercron.apscheduler.schedulers.background import BackgroundScheduler

Usually, each process that calls `start` runs a node. The cluster runs each slot of a job once, however many processes
there are. Job functions run in separate processes. `peercron job logs NAME` shows what they printed.

New programs should use `peercron.contrib.apscheduler`, whose schedulers are subclasses of the real ones.
"""
