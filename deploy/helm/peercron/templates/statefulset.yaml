{{- $name := include "peercron.name" . -}}
{{- $domain := include "peercron.domain" . -}}
{{- $tls := .Values.tls.existingSecret -}}
{{- $scheme := ternary "HTTP" "HTTPS" (empty $tls) -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- if lt (int $.Values.replicas) (int .spec.replicas) -}}
{{- fail (printf "replicas cannot go from %d to %d: the stopped nodes would still count as voters; remove them first, see \"Change the number of nodes\" in docs/kubernetes.md" (int .spec.replicas) (int $.Values.replicas)) -}}
{{- end -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "peercron.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-headless
  replicas: {{ int .Values.replicas }}
  # No node is ready without a majority, so the pods must start together. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
    # Without a partition, a pod that is deleted during an update can come back with the old settings.
    rollingUpdate: {partition: 0}
  selector:
    matchLabels: {{- include "peercron.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "peercron.selector" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      terminationGracePeriodSeconds: {{ add .Values.stopWaitSeconds 30 }}
      {{- include "peercron.pod" . | nindent 6 }}
      topologySpreadConstraints:
        {{- range $key, $policy := dict "topology.kubernetes.io/zone" .Values.spread.zones "kubernetes.io/hostname" .Values.spread.hosts }}
        - topologyKey: {{ $key }}
          maxSkew: 1
          whenUnsatisfiable: {{ $policy }}
          labelSelector:
            matchLabels: {{- include "peercron.selector" $ | nindent 14 }}
        {{- end }}
      {{- range $key, $value := pick .Values "imagePullSecrets" "priorityClassName" "nodeSelector" "tolerations" "affinity" }}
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
              case ",$FOUNDERS," in
                *",$PEERCRON_SELF,"*) exec python -m peercron node --peers "$FOUNDERS" ;;
                *) exec python -m peercron node --join "$FOUNDERS" ;;
              esac
          env:
            - name: FOUNDERS
              valueFrom:
                configMapKeyRef: {name: {{ $name }}-founders, key: peers}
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
            {{- if $tls }}
            - {name: PEERCRON_TLS_CERT, value: /etc/peercron/tls/tls.crt}
            - {name: PEERCRON_TLS_KEY, value: /etc/peercron/tls/tls.key}
            - {name: PEERCRON_TLS_CA, value: /etc/peercron/tls/ca.crt}
            {{- end }}
            {{- if .Values.insecure }}
            - {name: PEERCRON_INSECURE, value: "true"}
            {{- end }}
            # For commands in `kubectl exec`.
            - {name: PEERCRON_ADDR, value: "{{ lower $scheme }}://$(PEERCRON_NAME).{{ $domain }}:8400"}
            - {name: PEERCRON_TOKEN_FILE, value: /data/first.token}
            {{- if $tls }}
            - {name: PEERCRON_CACERT, value: /etc/peercron/tls/ca.crt}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: peers, containerPort: 7400}
            - {name: http, containerPort: 8400}
          # A node answers only after it has read its data, or has joined.
          startupProbe:
            httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          # Liveness of this node only: a node must not be restarted because other nodes are down.
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # The node knows a leader and has caught up. An update waits for this before it stops the next pod.
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          securityContext: {{- include "peercron.containerSecurity" . | nindent 12 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: secret, mountPath: /etc/peercron/secret, readOnly: true}
            {{- if $tls }}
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
        {{- if $tls }}
        - name: tls
          secret:
            secretName: {{ $tls | quote }}
            defaultMode: 288  # 0440
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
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
