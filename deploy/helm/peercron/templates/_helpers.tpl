{{/* After `--reuse-values`, the values that are newer than the installed chart are missing. Each use must allow that. */}}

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

{{/*
The source of the certificates: "auto", "secret" or "off". Nodes with and without TLS cannot connect, so an existing
cluster changes only on request. The list of founders remembers its choice, because that list lasts as long as the data.
*/}}
{{- define "peercron.tls" -}}
{{- $isAuto := .Values.tls.auto -}}
{{- if and $isAuto .Values.tls.existingSecret -}}
{{- fail "tls.auto and tls.existingSecret exclude each other; set only one of them" -}}
{{- end -}}
{{- if not (kindIs "bool" $isAuto) -}}
{{- with lookup "v1" "ConfigMap" .Release.Namespace (print (include "peercron.name" .) "-founders") -}}
{{- $isAuto = eq (dig "metadata" "annotations" "peercron/tls" "" .) "auto" -}}
{{- else -}}
{{- /* `helm template` finds nothing, whatever is installed. So it takes each cluster for a new one. */ -}}
{{- $isAuto = not .Values.insecure -}}
{{- end -}}
{{- end -}}
{{- if .Values.tls.existingSecret }}secret{{ else if $isAuto }}auto{{ else }}off{{ end -}}
{{- end -}}

{{/* The scheme of port 8400, which is also its name. */}}
{{- define "peercron.scheme" -}}
{{ ternary "http" "https" (eq (include "peercron.tls" .) "off") }}
{{- end -}}

{{/* The reasons for which the chart and its admission policy refuse a change. */}}
{{- define "peercron.fewerVoters" -}}
the stopped nodes would still count as voters; remove them first, see "Change the number of nodes" in docs/kubernetes.md
{{- end -}}

{{- define "peercron.voterIsDown" -}}
a voter is not ready, and a rolling update would stop another one; repair it first, or set updateStrategy=OnDelete, see docs/reference/kubernetes-rules.md#refused-upgrades-of-the-helm-chart
{{- end -}}

{{/*
The affinity of the voters: that of the values, and a preference for other zones and hosts. A spread constraint cannot
prefer zones, because the scheduler ignores all such constraints on a host that lacks the label of one of them.
*/}}
{{- define "peercron.affinity" -}}
{{- $affinity := deepCopy (.Values.affinity | default dict) -}}
{{- $anti := $affinity.podAntiAffinity | default dict -}}
{{- $terms := $anti.preferredDuringSchedulingIgnoredDuringExecution | default list -}}
{{- $voters := dict "matchLabels" (include "peercron.selector" . | fromYaml) -}}
{{- /* Hosts weigh less here, because they also have a spread constraint. */ -}}
{{- range $key, $weight := dict "topology.kubernetes.io/zone" 100 "kubernetes.io/hostname" 50 -}}
{{- $terms = append $terms (dict "weight" $weight "podAffinityTerm" (dict "topologyKey" $key "labelSelector" $voters)) -}}
{{- end -}}
{{- toYaml (set $affinity "podAntiAffinity" (set $anti "preferredDuringSchedulingIgnoredDuringExecution" $terms)) -}}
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
{{- /* Without OnRootMismatch, each start would make the node's private files readable for the group. */}}
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- /* OpenShift assigns the ids from a range of the namespace, and refuses others. */}}
{{- if not (.Capabilities.APIVersions.Has "security.openshift.io/v1") }}
{{- $context = merge $context (dict "runAsUser" 10001 "runAsGroup" 10001 "fsGroup" 10001) }}
{{- end }}
{{- range $key, $value := .Values.podSecurityContext }}
{{- $context = ternary (omit $context $key) (set $context $key $value) (kindIs "invalid" $value) }}
{{- end }}
securityContext: {{- toYaml $context | nindent 2 }}
{{- end -}}

{{- define "peercron.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end -}}
