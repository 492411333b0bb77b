{{- /*
Istio takes the protocol from appProtocol, and other meshes from the name of the port. The target is a number, so that
the services also lead to pods whose port still has the other name.
*/ -}}
{{- $scheme := include "peercron.scheme" . -}}
# For clients: it leads to the nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "peercron.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "peercron.labels" . | nindent 4 }}
spec:
  selector: {{- include "peercron.selector" . | nindent 4 }}
  ports:
    - {name: {{ $scheme }}, port: 8400, targetPort: 8400, appProtocol: {{ $scheme }}}
---
# For the nodes: it gives each pod a name in DNS.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "peercron.name" . }}-headless
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "peercron.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # A node becomes ready only after it has found the others.
  publishNotReadyAddresses: true
  selector: {{- include "peercron.selector" . | nindent 4 }}
  ports:
    - {name: peers, port: 7400, targetPort: peers, appProtocol: tcp}
    - {name: {{ $scheme }}, port: 8400, targetPort: 8400, appProtocol: {{ $scheme }}}
