"""Doctor: finds problems of the cluster and of its nodes, and says how to solve them.

Each check is a generator of findings.
"""
