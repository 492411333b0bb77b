{{- $name := include "peercron.name" . -}}
{{- $strategy := .Values.updateStrategy | default "RollingUpdate" -}}
{{- $pod := include "peercron.voter" . -}}
{{- $checksum := sha256sum $pod -}}
{{- /* admission-policy.yaml has the same two guards. These need no rights outside the namespace, and Helm has changed nothing when they refuse. */ -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $voters := int .spec.replicas -}}
{{- if lt (int $.Values.replicas) $voters -}}
{{- fail (printf "replicas cannot go from %d to %d: %s" $voters (int $.Values.replicas) (include "peercron.fewerVoters" $)) -}}
{{- end -}}
{{- $ready := int .status.readyReplicas -}}
{{- $wasRolling := eq .spec.updateStrategy.type "RollingUpdate" -}}
{{- $stopsPods := and (eq $strategy "RollingUpdate") (or (not $wasRolling) (ne $checksum (dig "metadata" "annotations" "peercron/pod-checksum" "" .))) -}}
{{- $isAtRisk := and (lt $ready $voters) (gt (mul 2 $ready) $voters) -}}
{{- $isStuckAtFirstPod := and $wasRolling (ne .status.currentRevision .status.updateRevision) (le (int .status.updatedReplicas) 1) (eq (add1 $ready) $voters) -}}
{{- if and $stopsPods $isAtRisk (not $isStuckAtFirstPod) -}}
{{- fail (include "peercron.voterIsDown" $) -}}
{{- end -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "peercron.labels" . | nindent 4 }}
  annotations:
    peercron/pod-checksum: {{ quote $checksum }}
spec:
  serviceName: {{ $name }}-headless
  replicas: {{ int .Values.replicas }}
  # No node is ready without a majority, so the pods must start together. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ $strategy }}
    {{- if eq $strategy "RollingUpdate" }}
    # Without a partition, a pod that is deleted during an update can come back with the old settings.
    rollingUpdate: {partition: 0}
    {{- end }}
  selector:
    matchLabels: {{- include "peercron.selector" . | nindent 6 }}
  template:
    {{- $pod }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size | quote }}

{{- /* The template of a voter's pod. */}}
{{- define "peercron.voter" }}
{{- $name := include "peercron.name" . }}
{{- $domain := include "peercron.domain" . }}
{{- $tls := include "peercron.tls" . }}
{{- $scheme := include "peercron.scheme" . }}
    metadata:
      labels: {{- include "peercron.selector" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      terminationGracePeriodSeconds: {{ add .Values.stopWaitSeconds 30 }}
      {{- include "peercron.pod" . | nindent 6 }}
      topologySpreadConstraints:
        {{- $policies := dict "kubernetes.io/hostname" .Values.spread.hosts }}
        {{- if eq .Values.spread.zones "DoNotSchedule" }}
        {{- $policies = set $policies "topology.kubernetes.io/zone" "DoNotSchedule" }}
        {{- end }}
        {{- range $key, $policy := $policies }}
        - topologyKey: {{ $key }}
          maxSkew: 1
          whenUnsatisfiable: {{ $policy }}
          labelSelector:
            matchLabels: {{- include "peercron.selector" $ | nindent 14 }}
        {{- end }}
      affinity: {{- include "peercron.affinity" . | nindent 8 }}
      {{- range $key, $value := pick .Values "imagePullSecrets" "priorityClassName" "nodeSelector" "tolerations" }}
      {{- with $value }}
      {{ $key }}: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
      containers:
        - name: peercron
          image: {{ include "peercron.image" .Values.image | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - sh
            - -c
            - |
              # The image listens on IPv4, but the probes come to the pod's address.
              case "$PEERCRON_HTTP $POD_IP" in
                "0.0.0.0:8400 "*:*) export PEERCRON_HTTP="[::]:8400" ;;
              esac
              case ",$FOUNDERS," in
                *",$PEERCRON_SELF,"*) exec python -m peercron node --peers "$FOUNDERS" ;;
                *) exec python -m peercron node --join "$FOUNDERS" ;;
              esac
          env:
            - name: FOUNDERS
              valueFrom:
                configMapKeyRef: {name: {{ $name }}-founders, key: peers}
            - name: POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            - name: PEERCRON_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - {name: PEERCRON_SELF, value: "$(PEERCRON_NAME).{{ $domain }}:7400"}
            # The root directory of a volume belongs to root, so the node makes a directory of its own.
            - {name: PEERCRON_DATA_DIR, value: /data/node}
            - {name: PEERCRON_SECRET_FILE, value: /etc/peercron/secret/secret}
            - {name: PEERCRON_FIRST_TOKEN, value: /data/first.token}
            # A pod that has lost its volume replaces its old member.
            - {name: PEERCRON_REJOIN, value: "true"}
            - {name: PEERCRON_STOP_WAIT, value: "{{ int .Values.stopWaitSeconds }}s"}
            # The probes and the services depend on this setting, so the node must not choose it.
            - {name: PEERCRON_TLS, value: {{ ternary "auto" "off" (eq $tls "auto") | quote }}}
            {{- if eq $tls "auto" }}
            {{- $service := printf "%s.%s" $name .Release.Namespace }}
            {{- $names := list $name $service (print $service ".svc") (print $service ".svc." .Values.clusterDomain) }}
            - {name: PEERCRON_TLS_NAME, value: {{ concat $names (.Values.tls.extraNames | default list) | join "," | quote }}}
            {{- else if eq $tls "secret" }}
            - {name: PEERCRON_TLS_CERT, value: /etc/peercron/tls/tls.crt}
            - {name: PEERCRON_TLS_KEY, value: /etc/peercron/tls/tls.key}
            - {name: PEERCRON_TLS_CA, value: /etc/peercron/tls/ca.crt}
            {{- end }}
            {{- if .Values.insecure }}
            - {name: PEERCRON_INSECURE, value: "true"}
            {{- end }}
            # For commands in `kubectl exec`.
            - {name: PEERCRON_ADDR, value: "{{ $scheme }}://$(PEERCRON_NAME).{{ $domain }}:8400"}
            - {name: PEERCRON_TOKEN_FILE, value: /data/first.token}
            {{- if eq $tls "secret" }}
            - {name: PEERCRON_CACERT, value: /etc/peercron/tls/ca.crt}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: peers, containerPort: 7400}
            - {name: {{ $scheme }}, containerPort: 8400}
          # A node answers only after it has read its data, or has joined. The probe asks for it by its name, because DNS
          # keeps the address of the old pod for a while. Two new pods would not find each other, and an update would go
          # on to stop the third. The dot at the end passes over the entry in /etc/hosts.
          startupProbe:
            exec:
              command:
                - sh
                - -c
                - PEERCRON_HTTP="${PEERCRON_SELF%:*}.:8400" exec python -m peercron.daemon.health_check /livez
            periodSeconds: 3
            timeoutSeconds: 10
            failureThreshold: 200
          # Liveness of this node only: a node must not be restarted because other nodes are down.
          livenessProbe:
            httpGet: {path: /livez, port: {{ $scheme }}, scheme: {{ upper $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # The node knows a leader and has caught up. An update waits for this before it stops the next pod.
          readinessProbe:
            httpGet: {path: /readyz, port: {{ $scheme }}, scheme: {{ upper $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          securityContext: {{- include "peercron.containerSecurity" . | nindent 12 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: secret, mountPath: /etc/peercron/secret, readOnly: true}
            {{- if eq $tls "secret" }}
            - {name: tls, mountPath: /etc/peercron/tls, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: secret
          secret:
            secretName: {{ .Values.existingSecret | default (print $name "-secret") | quote }}
            defaultMode: 288  # 0440
            items:
              - {key: secret, path: secret}
        {{- if eq $tls "secret" }}
        - name: tls
          secret:
            secretName: {{ .Values.tls.existingSecret | quote }}
            defaultMode: 288  # 0440
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
