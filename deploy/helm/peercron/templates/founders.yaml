{{- /*
The pods of the first installation found the cluster, and later pods join it. The list of founders never changes,
because enough new pods with a longer list would found a second cluster. Like the volumes, it outlives the release.
*/ -}}
{{- $name := include "peercron.name" . -}}
{{- $domain := include "peercron.domain" . -}}
{{- $replicas := int .Values.replicas -}}
{{- $peers := list -}}
{{- range until $replicas -}}
{{- $peers = append $peers (printf "%s-%d.%s:7400" $name . $domain) -}}
{{- end -}}
{{- with lookup "v1" "ConfigMap" .Release.Namespace (print $name "-founders") -}}
{{- $founders := splitList "," .data.peers -}}
{{- if ne (first $founders) (first $peers) -}}
{{- fail (printf "clusterDomain cannot change: the cluster was founded by %s" .data.peers) -}}
{{- end -}}
{{- if lt $replicas (len $founders) -}}
{{- fail (printf "replicas must be at least %d, the number of nodes that founded the cluster; for a smaller one, restore a snapshot into a new release" (len $founders)) -}}
{{- end -}}
{{- $peers = $founders -}}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-founders
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "peercron.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    peercron/tls: {{ include "peercron.tls" . | quote }}
immutable: true
data:
  peers: {{ join "," $peers | quote }}
