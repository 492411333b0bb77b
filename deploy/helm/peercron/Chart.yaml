apiVersion: v2
name: peercron
description: Cron that outlives its machines
type: application
version: 0.3.0
kubeVersion: ">=1.25.0-0"
