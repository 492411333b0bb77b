"""Runs the stored jobs of an adapter that releases up to 0.7.0 had here. They name `function_call`, so keep its path.

Programs take their schedulers from `peercron.contrib.apscheduler`.
"""
