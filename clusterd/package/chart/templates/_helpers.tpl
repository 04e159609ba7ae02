{{/* Names, labels and annotations are shared with clusterd/orchestrator/kubernetes/src/release.rs. */}}

{{- define "clusterd.labels" -}}
app.kubernetes.io/name: clusterd
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "clusterd.podLabels" -}}
{{ include "clusterd.labels" . }}
{{- with .Values.labels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* Selects the pods of core and pool nodes, but not those of Jobs. */}}
{{- define "clusterd.nodes" -}}
matchLabels:
  {{- include "clusterd.labels" . | nindent 2 }}
  clusterd/port-mesh: "true"
{{- end }}

{{- define "clusterd.image" -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion -}}
{{- /* Helm reads the numbers of a values file as floats, and prints long ones with an exponent. */ -}}
{{ .Values.image.repository }}:{{ kindIs "float64" $tag | ternary (int64 $tag) $tag }}
{{- end }}

{{- define "clusterd.anyAddress" -}}
{{ if .Values.ipv6 }}[::]{{ else }}0.0.0.0{{ end }}
{{- end }}

{{- define "clusterd.passwordSecret" -}}
{{ .Values.passwordSecret | default (print .Release.Name "-password") }}
{{- end }}

{{/* All DNS forms of a name. Takes (list ROOT NAME). */}}
{{- define "clusterd.dnsNames" -}}
{{- $name := print (last .) ".$(POD_NAMESPACE)" -}}
{{ last . }},{{ $name }},{{ $name }}.svc,{{ $name }}.svc.{{ (first .).Values.clusterDomain }}
{{- end }}

{{/* What all pods have. Takes (list ROOT .Values.core) or (list ROOT .Values.pool). */}}
{{- define "clusterd.pod" -}}
# The variables of Services would look like settings of clusterd.
enableServiceLinks: false
securityContext:
  {{- toYaml (first .).Values.podSecurityContext | nindent 2 }}
{{- with (first .).Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with (last .).nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with (last .).tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- end }}

{{- define "clusterd.container" -}}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "clusterd.nodeArgs" -}}
- --data-dir=/data/clusterd
- --socket-dir=/data
- --http-addr={{ include "clusterd.anyAddress" . }}:6876
- --mesh-addr={{ include "clusterd.anyAddress" . }}:2100
- --join={{ .Release.Name }}-mesh:2100
{{- end }}

{{- define "clusterd.nodeEnv" -}}
- name: POD_NAME
  valueFrom:
    fieldRef: {fieldPath: metadata.name}
- name: POD_NAMESPACE
  valueFrom:
    fieldRef: {fieldPath: metadata.namespace}
# Kubernetes copies this label from the Node since 1.35. Without it the variable is empty.
- name: CLUSTERD_ZONE
  valueFrom:
    fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
{{- end }}

{{- define "clusterd.probes" -}}
# Upgrades and evictions continue when this node has built the views that others have. It gets a day.
startupProbe:
  httpGet: {path: "/readyz?caught-up", port: http}
  periodSeconds: 2
  timeoutSeconds: 3
  failureThreshold: 43200
livenessProbe:
  httpGet: {path: /livez, port: http}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: {path: /readyz, port: http}
  periodSeconds: 2
  timeoutSeconds: 3
  failureThreshold: 2
{{- end }}
