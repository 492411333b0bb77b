{{- /*
`helm rollback` and the tools that use `helm template` pass the guards of statefulset.yaml, so the API server repeats them.
The policy leaves `kubectl scale` alone, which is the way to remove a node.
*/ -}}
{{- if and .Values.admissionPolicy (.Capabilities.APIVersions.Has "admissionregistration.k8s.io/v1/ValidatingAdmissionPolicy") -}}
{{- $name := include "peercron.name" . -}}
{{- $policy := printf "%s.%s" $name .Release.Namespace -}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $policy }}
  labels: {{- include "peercron.labels" . | nindent 4 }}
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}}
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        resources: [statefulsets]
        resourceNames: [{{ quote $name }}]
        operations: [UPDATE]
  variables:
    - name: voters
      expression: oldObject.spec.replicas
    - name: ready
      expression: oldObject.status.?readyReplicas.orValue(0)
    - name: wasRolling
      expression: oldObject.spec.updateStrategy.type == 'RollingUpdate'
    # A rolling update of parallel pods stops the last one first, whatever the state of the others.
    - name: stopsPods
      expression: >-
        object.spec.updateStrategy.type == 'RollingUpdate'
        && (!variables.wasRolling || object.spec.template != oldObject.spec.template)
    # A cluster without a majority has nothing to lose, and the change may be its repair.
    - name: isAtRisk
      expression: variables.ready < variables.voters && 2 * variables.ready > variables.voters
    # The next update begins with the same pod, so a bad image can be taken back.
    - name: isStuckAtFirstPod
      expression: >-
        variables.wasRolling
        && oldObject.status.?currentRevision.orValue('') != oldObject.status.?updateRevision.orValue('')
        && oldObject.status.?updatedReplicas.orValue(0) <= 1
        && variables.ready + 1 == variables.voters
  validations:
    - expression: object.spec.replicas >= variables.voters
      message: {{ print "replicas cannot be lowered: " (include "peercron.fewerVoters" .) | quote }}
    - expression: "!variables.stopsPods || !variables.isAtRisk || variables.isStuckAtFirstPod"
      message: {{ include "peercron.voterIsDown" . | quote }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $policy }}
  labels: {{- include "peercron.labels" . | nindent 4 }}
spec:
  policyName: {{ $policy }}
  validationActions: [Deny]
{{- end }}
