{{/*
The template of pool nodes. The leader adds labels, the flags and resources of the size, and the volumes
`data` and `token`. After any change here it replaces all replicas that have a SIZE.
*/}}
{{- define "clusterd.pool" -}}
{{- $pool := .Values.pool -}}
claim:
  accessModes: [ReadWriteOnce]
  {{- with $pool.storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
pod:
  metadata:
    labels:
      {{- include "clusterd.podLabels" . | nindent 6 }}
      clusterd/port-http: "true"
      clusterd/port-mesh: "true"
    annotations: {{ toJson $pool.podAnnotations }}
  spec:
    {{- include "clusterd.pod" (list . $pool) | nindent 4 }}
    automountServiceAccountToken: false
    topologySpreadConstraints:
      {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
      - maxSkew: 1
        topologyKey: {{ . }}
        whenUnsatisfiable: ScheduleAnyway
        nodeTaintsPolicy: Honor
        labelSelector:
          matchLabels: {clusterd/role: pool}
        matchLabelKeys: [clusterd/environment, clusterd/cluster-id]
      {{- end }}
    # On hosts without zones the scheduler ignores both constraints.
    affinity:
      podAntiAffinity:
        preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 1
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {clusterd/role: pool}
    containers:
      - name: clusterd
        image: {{ $pool.image | default (include "clusterd.image" .) | quote }}
        {{- include "clusterd.container" . | nindent 8 }}
        args:
          {{- include "clusterd.nodeArgs" . | nindent 10 }}
          - --sql-addr=127.0.0.1:6875
          - --advertise-addr=$(POD_NAME).{{ .Release.Name }}-pool.$(POD_NAMESPACE).svc:2100
          - --join-token-file=/etc/clusterd-token/token
          # Prometheus verifies all nodes by the name of the Service.
          - --tls-names={{ .Release.Name }}.$(POD_NAMESPACE).svc,$(POD_NAME).{{ .Release.Name }}-pool.$(POD_NAMESPACE).svc
          {{- range $pool.extraArgs }}
          - {{ quote . }}
          {{- end }}
        env:
          {{- include "clusterd.nodeEnv" . | nindent 10 }}
        ports:
          - {name: http, containerPort: 6876}
          - {name: mesh, containerPort: 2100, protocol: UDP}
        {{- include "clusterd.probes" . | nindent 8 }}
        volumeMounts:
          - {name: data, mountPath: /data}
          - {name: token, mountPath: /etc/clusterd-token, readOnly: true}
    volumes: []
{{- end }}
