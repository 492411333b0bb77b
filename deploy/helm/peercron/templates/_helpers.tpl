{{/* Name of the StatefulSet and of the service for clients. */}}
{{- define "peercron.name" -}}
{{- $name := ternary .Release.Name (printf "%s-peercron" .Release.Name) (contains "peercron" .Release.Name) -}}
{{- /* Kubernetes adds 11 characters to the name for a label, which can have 63. */ -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" $name) -}}
{{- fail (printf "the name %s must start with a letter, and have at most 52 letters, digits or '-'; choose another release name" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* Each pod has the name POD.DOMAIN in DNS. */}}
{{- define "peercron.domain" -}}
{{ include "peercron.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "peercron.selector" -}}
app.kubernetes.io/name: peercron
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/component: voter
{{- end -}}

{{- define "peercron.labels" -}}
{{ include "peercron.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end -}}

{{/* Takes the values of an image. */}}
{{- define "peercron.image" -}}
{{- $advice := "is required: build an image from deploy/container, and push it to your registry" -}}
{{- $tag := .tag -}}
{{- /* A number in a values file is a float, which would be printed with an exponent. */ -}}
{{- if kindIs "float64" $tag }}{{ $tag = int64 $tag }}{{ end -}}
{{ required (print "image.repository " $advice) .repository }}:{{ required (print "image.tag " $advice) $tag }}
{{- end -}}

{{/* Settings of the pods of voters and workers. */}}
{{- define "peercron.pod" -}}
automountServiceAccountToken: false
# The pod's pause process becomes the init process, and collects zombie processes of jobs.
shareProcessNamespace: true
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  # Otherwise each start would make the node's private files readable for the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end -}}

{{- define "peercron.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end -}}
