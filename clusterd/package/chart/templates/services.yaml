# For clients: any core node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "clusterd.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {app: {{ .Release.Name }}}
  ports:
    - {name: sql, port: 6875}
    - {name: http, port: 6876}
---
# One name for all core nodes, and one for each.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-mesh
  labels:
    {{- include "clusterd.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # No node is ready before it has found the others.
  publishNotReadyAddresses: true
  selector: {app: {{ .Release.Name }}}
  ports:
    - {name: mesh, port: 2100, protocol: UDP}
---
# A name for each pool node.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-pool
  labels:
    {{- include "clusterd.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "clusterd.labels" . | nindent 4 }}
    clusterd/role: pool
  ports:
    - {name: mesh, port: 2100, protocol: UDP}
