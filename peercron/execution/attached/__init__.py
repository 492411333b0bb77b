"""The node's side of the application processes that are attached to it. `embedded.in_process_jobs` is the other side.

A process writes the output of its attempts into the node's files itself. So no output is lost while the node restarts.
"""
