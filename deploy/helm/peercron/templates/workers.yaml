{{- $name := include "peercron.name" . -}}
{{- $tls := include "peercron.tls" . -}}
{{- $scheme := include "peercron.scheme" . -}}
{{- if and .Values.workers (eq $tls "off") (not .Values.insecure) -}}
{{- fail "workers need TLS: set tls.auto=true or tls.existingSecret; or set insecure=true if the network is encrypted otherwise" -}}
{{- end -}}
{{- /* Three voters always exist, and they name the others. So a change of `replicas` restarts no worker. */ -}}
{{- $addresses := list -}}
{{- range until 3 -}}
{{- $addresses = append $addresses (printf "%s://%s-%d.%s:8400" $scheme $name . (include "peercron.domain" $)) -}}
{{- end -}}
{{- range $group, $workers := .Values.workers }}
{{- $isDaemonSet := eq ($workers.kind | default "Deployment") "DaemonSet" }}
{{- if and $isDaemonSet (hasKey $workers "replicas") }}
{{- fail (printf "workers.%s: a DaemonSet has one pod on each host; remove replicas" $group) }}
{{- end }}
{{- $stopWait := int (ternary $workers.stopWaitSeconds $.Values.stopWaitSeconds (hasKey $workers "stopWaitSeconds")) }}
{{- $image := mergeOverwrite (deepCopy $.Values.image) ($workers.image | default dict) }}
{{- $selector := dict "app.kubernetes.io/name" "peercron" "app.kubernetes.io/instance" $.Release.Name "app.kubernetes.io/component" "worker" "peercron/group" $group }}
---
apiVersion: apps/v1
kind: {{ ternary "DaemonSet" "Deployment" $isDaemonSet }}
metadata:
  name: {{ $name }}-worker-{{ $group }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- toYaml $selector | nindent 4 }}
    app.kubernetes.io/managed-by: {{ $.Release.Service }}
    helm.sh/chart: {{ $.Chart.Name }}-{{ $.Chart.Version }}
spec:
  {{- /* Without a number, an upgrade leaves that of an autoscaler alone. */}}
  {{- if hasKey $workers "replicas" }}
  replicas: {{ int $workers.replicas }}
  {{- end }}
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- toYaml $selector | nindent 8 }}
      {{- with $workers.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      terminationGracePeriodSeconds: {{ add $stopWait 30 }}
      {{- include "peercron.pod" $ | nindent 6 }}
      {{- range $key, $value := merge (pick $workers "priorityClassName" "nodeSelector" "tolerations" "affinity") (pick $.Values "imagePullSecrets") }}
      {{- with $value }}
      {{ $key }}: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
      containers:
        # A worker opens no port, so it has no probes. `peercron worker list` shows whether it is online.
        - name: peercron
          image: {{ include "peercron.image" $image | quote }}
          imagePullPolicy: {{ $image.pullPolicy }}
          command: [python, -m, peercron, worker{{ if not $isDaemonSet }}, --ephemeral{{ end }}]
          env:
            - name: PEERCRON_NAME
              valueFrom:
                fieldRef: {fieldPath: {{ ternary "spec.nodeName" "metadata.name" $isDaemonSet }}}
            - {name: PEERCRON_ADDR, value: {{ join "," $addresses | quote }}}
            - {name: PEERCRON_TOKEN_FILE, value: /etc/peercron/token/token}
            - {name: PEERCRON_DATA_DIR, value: /data/worker}
            - {name: PEERCRON_STOP_WAIT, value: "{{ $stopWait }}s"}
            {{- if eq $tls "secret" }}
            - {name: PEERCRON_CACERT, value: /etc/peercron/tls/ca.crt}
            {{- else if eq $tls "off" }}
            - {name: PEERCRON_INSECURE, value: "true"}
            {{- end }}
            {{- with $workers.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          securityContext: {{- include "peercron.containerSecurity" $ | nindent 12 }}
          resources: {{- toYaml ($workers.resources | default (dict "requests" (dict "cpu" "10m" "memory" "128Mi"))) | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: token, mountPath: /etc/peercron/token, readOnly: true}
            {{- if eq $tls "secret" }}
            - {name: tls, mountPath: /etc/peercron/tls, readOnly: true}
            {{- end }}
            {{- with $workers.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - {name: data, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
        - name: token
          secret:
            secretName: {{ $workers.existingSecret | quote }}
            defaultMode: 288  # 0440
            items:
              - {key: token, path: token}
        {{- if eq $tls "secret" }}
        # Only the authority: the key of the voters must not reach a worker.
        - name: tls
          secret:
            secretName: {{ $.Values.tls.existingSecret | quote }}
            defaultMode: 288  # 0440
            items:
              - {key: ca.crt, path: ca.crt}
        {{- end }}
        {{- with $workers.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
