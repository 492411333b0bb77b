"""peercron top: the live screen of the cluster, and its list of jobs."""
