{{- $name := .Release.Name }}
{{- $labels := include "clusterd.labels" . | fromYaml }}
{{- $monitoring := .Values.monitoring }}
{{- $tls := .Values.tls }}
{{- $service := print $name "." .Release.Namespace ".svc" }}
{{- if $monitoring.podMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels: {{ merge (dict) $labels $monitoring.podMonitor.labels | toJson }}
spec:
  selector:
    {{- include "clusterd.nodes" . | nindent 4 }}
  # One for each role, because only core nodes use tls.secret.
  podMetricsEndpoints:
    {{- range $role := list "core" "pool" }}
    - port: http
      scheme: https
      interval: 15s
      authorization:
        credentials: {name: {{ required "set monitoring.podMonitor.tokenSecret" $monitoring.podMonitor.tokenSecret }}, key: token}
      tlsConfig:
        {{- if and $tls.secret (eq $role "core") }}
        serverName: {{ $tls.serverName | default $service }}
        {{- with $tls.authorityKey }}
        ca:
          secret: {name: {{ $tls.secret }}, key: {{ . }}}
        {{- end }}
        {{- else }}
        serverName: {{ $service }}
        ca:
          configMap: {name: {{ $name }}-status, key: ca.crt}
        {{- end }}
      relabelings:
        - {action: keep, sourceLabels: [__meta_kubernetes_pod_label_clusterd_role], regex: {{ $role }}}
        - {action: replace, targetLabel: clusterd_role, replacement: {{ $role }}}
        - {action: replace, targetLabel: clusterd_environment, replacement: {{ $.Release.Namespace }}/{{ $name }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
    {{- end }}
{{- end }}
{{- if $monitoring.rules.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ merge (dict) $labels $monitoring.rules.labels | toJson }}
spec:
  {{- .Files.Get "files/rules.yaml" | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels: {{ merge (dict) $labels $monitoring.dashboard.labels | toJson }}
data:
  clusterd.json: |
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
