{{- if not .Values.existingSecret -}}
{{- $name := print (include "peercron.name" .) "-secret" -}}
{{- $secret := randAlphaNum 48 | b64enc -}}
{{- with lookup "v1" "Secret" .Release.Namespace $name -}}
{{- $secret = .data.secret -}}
{{- end -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "peercron.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
# `helm template` cannot look up the old secret, and draws a new one. Kubernetes then refuses the change.
immutable: true
data:
  secret: {{ $secret | quote }}
{{- else if eq (include "peercron.tls" .) "auto" -}}
{{- with dig "data" "secret" "" (lookup "v1" "Secret" .Release.Namespace .Values.existingSecret) -}}
{{- if lt (len (trim (b64dec .))) 32 -}}
{{- fail (printf "the secret in %s is too short for tls.auto: it must have at least 32 bytes; create a longer one (openssl rand -hex 32), or set tls.auto=false" $.Values.existingSecret) -}}
{{- end -}}
{{- end -}}
{{- end }}
