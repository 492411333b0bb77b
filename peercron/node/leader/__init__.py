"""The duties of the leader: it runs the planner, keeps the cluster's time, and gives up the attempts of lost nodes."""
