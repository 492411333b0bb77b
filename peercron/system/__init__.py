"""The machine around a process: settings, network, operating system, text and logs."""
