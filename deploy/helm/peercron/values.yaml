# docs/kubernetes.md describes the chart.

image:
  # Required: an image that you have built from deploy/container, or one that is based on it.
  repository: ""
  # Required.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Number of voters, from 3 to 32. It can be raised later.
replicas: 3

# Name of a Secret that has the secret of the nodes in its key `secret`. Empty: the chart creates one.
existingSecret: ""

tls:
  # true: the nodes issue their own certificates (--tls auto). false: they don't.
  # null: true for a new cluster without tls.existingSecret and `insecure`, and an existing cluster stays as it is.
  # `helm template` cannot tell the two apart, so it needs false for an existing cluster without TLS.
  auto: null
  # Further names in these certificates, such as that of a load balancer. They always have the names of the services.
  extraNames: []
  # Name of a Secret with your own certificate, in the keys tls.crt, tls.key and ca.crt.
  existingSecret: ""

# Accept workers without TLS, for a network that is encrypted otherwise.
insecure: false

# Groups of workers. Each needs a Secret with a worker token in its key `token`.
workers: {}
#  batch:
#    existingSecret: batch-token
#    replicas: 10
#  hosts:
#    existingSecret: hosts-token
#    kind: DaemonSet
# A group can also have: image, stopWaitSeconds (default: as for the voters), extraEnv, extraVolumes, extraVolumeMounts,
# resources, podAnnotations, priorityClassName, nodeSelector, tolerations and affinity.

# The volume of each node. Kubernetes refuses to change these values later.
persistence:
  size: 8Gi
  # Empty: the default class.
  storageClass: ""

# Seconds for which a stopping node waits for its runs. The pod's grace period is 30 seconds longer.
stopWaitSeconds: 60

# With OnDelete, an upgrade stops no voter. A pod gets the new settings when you delete it.
updateStrategy: RollingUpdate

# Let Kubernetes 1.30 or newer refuse changes that endanger the majority, also those of `helm rollback` and Argo CD.
# The policy is outside the namespace. Set false if you may not create a ValidatingAdmissionPolicy.
admissionPolicy: true

# ScheduleAnyway prefers different zones and hosts for the pods. With DoNotSchedule, a pod waits for such a place.
spread:
  zones: ScheduleAnyway
  hosts: ScheduleAnyway

clusterDomain: cluster.local

# More variables, as in a container. Example: [{name: PEERCRON_PROFILE, value: wan}]
# With {name: PEERCRON_LOG_JOB_OUTPUT, value: "true"}, `kubectl logs` also shows the lines that jobs print.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# The runs of jobs count towards these, too.
resources:
  requests:
    cpu: 100m
    memory: 256Mi

# Overrides fields in the security context of all pods. runAsUser, runAsGroup and fsGroup are 10001 by default.
# On OpenShift they have no default, because it assigns them.
podSecurityContext: {}

podAnnotations: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
