"""The machine around a process: settings, network, operating system, text, JSON and logs."""
