{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}-nodes
  labels:
    {{- include "clusterd.labels" . | nindent 4 }}
spec:
  podSelector:
    {{- include "clusterd.nodes" . | nindent 4 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: mesh, protocol: UDP}]
      from:
        - podSelector:
            {{- include "clusterd.nodes" . | nindent 12 }}
        # Pods of 0.2.0's manifests have only this label.
        - podSelector:
            matchLabels: {app: {{ .Release.Name }}}
    {{- with .Values.networkPolicy.scrapers }}
    - ports: [{port: http}]
      from: {{ toJson . }}
    {{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}-clients
  labels:
    {{- include "clusterd.labels" . | nindent 4 }}
spec:
  podSelector:
    {{- include "clusterd.nodes" . | nindent 4 }}
      clusterd/role: core
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: sql}, {port: http}]
      from:
        - podSelector:
            matchLabels:
              {{- include "clusterd.labels" . | nindent 14 }}
              app.kubernetes.io/component: backup
        {{- range .Values.networkPolicy.clients }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
