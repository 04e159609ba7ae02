{{- $name := .Release.Name }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,29}$" $name) }}
{{- fail "the name of the release must be a letter and at most 29 letters, digits or hyphens: it begins the names of pods" }}
{{- end }}
{{- if regexMatch "-(hook|mesh|pool)$" $name }}
{{- fail "the name of the release must not end in -hook, -mesh or -pool: objects of other releases do" }}
{{- end }}
{{- $core := .Values.core }}
{{- $pool := include "clusterd.pool" . | fromYaml -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    app: {{ $name }}
    {{- include "clusterd.labels" . | nindent 4 }}
  annotations:
    # The leader makes pool nodes from the template, and replaces them when the revision changes.
    clusterd/pool-revision: {{ toJson $pool | sha256sum | trunc 16 | quote }}
    clusterd/pool-template: |
      {{ toJson $pool }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-mesh
  # No pod is ready before a majority runs. Upgrades still replace one after another.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels:
        app: {{ $name }}
        {{- include "clusterd.podLabels" . | nindent 8 }}
        app.kubernetes.io/component: core
        clusterd/role: core
        clusterd/port-sql: "true"
        clusterd/port-http: "true"
        clusterd/port-mesh: "true"
      {{- with $core.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "clusterd.pod" (list . $core) | nindent 6 }}
      serviceAccountName: {{ $name }}
      # More than --drain-seconds and the 5 s that sessions get to end.
      terminationGracePeriodSeconds: {{ add $core.drainSeconds 50 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: {{ $core.hostSpread }}
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app: {{ $name }}}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app: {{ $name }}}
      containers:
        - name: clusterd
          image: {{ include "clusterd.image" . | quote }}
          {{- include "clusterd.container" . | nindent 10 }}
          args:
            {{- include "clusterd.nodeArgs" . | nindent 12 }}
            - --sql-addr={{ include "clusterd.anyAddress" . }}:6875
            # The leader recognizes the node of a pod by this address.
            - --advertise-addr=$(POD_NAME).{{ $name }}-mesh.$(POD_NAMESPACE).svc:2100
            - --join-token-file=/etc/clusterd-tokens/$(POD_NAME)
            - --password-file=/etc/clusterd/password
            - --drain-seconds={{ int64 $core.drainSeconds }}
            - --on-removal=wait
            - --orchestrator=kubernetes
            - --pool-nodes-max={{ int64 .Values.pool.nodesMax }}
            {{- if .Values.tls.secret }}
            - --tls-cert=/etc/clusterd-tls/tls.crt
            - --tls-key=/etc/clusterd-tls/tls.key
            {{- else }}
            {{- $service := include "clusterd.dnsNames" (list . $name) }}
            {{- $pod := include "clusterd.dnsNames" (list . (print "$(POD_NAME)." $name "-mesh")) }}
            - --tls-names={{ concat (list $service $pod) .Values.tls.names | join "," }}
            {{- end }}
            {{- range $key, $value := .Values.labels }}
            - --orchestrator-label={{ $key }}={{ $value }}
            {{- end }}
            {{- range $size, $fields := .Values.pool.sizes }}
            - --replica-size={{ $size }}:memory={{ $fields.memory }}{{ range $key, $value := omit $fields "memory" }},{{ $key }}={{ $value }}{{ end }}
            {{- end }}
            {{- range $core.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            {{- include "clusterd.nodeEnv" . | nindent 12 }}
            - {name: CORE_STATEFULSET, value: {{ $name }}}
            {{- if $core.zoneFromNode }}
            - name: CLUSTERD_ZONE_FROM_NODE
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
            {{- end }}
            # Never set. It overrides the variable of 0.2.0's manifests, which an adoption by Helm would keep.
            - name: CLUSTERD_JOIN_TOKEN
              valueFrom:
                secretKeyRef: {name: {{ $name }}-tokens, key: unset, optional: true}
            # From the Secret, so that a change of `replicas` restarts no pod.
            - name: CLUSTERD_BOOTSTRAP_EXPECT
              valueFrom:
                secretKeyRef: {name: {{ $name }}-tokens, key: founders}
          ports:
            - {name: sql, containerPort: 6875}
            - {name: http, containerPort: 6876}
            - {name: mesh, containerPort: 2100, protocol: UDP}
          {{- include "clusterd.probes" . | nindent 10 }}
          resources:
            {{- toYaml $core.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: password, mountPath: /etc/clusterd, readOnly: true}
            - {name: tokens, mountPath: /etc/clusterd-tokens, readOnly: true}
            {{- if .Values.tls.secret }}
            - {name: tls, mountPath: /etc/clusterd-tls, readOnly: true}
            {{- end }}
      volumes:
        - name: password
          secret: {secretName: {{ include "clusterd.passwordSecret" . | quote }}}
        - name: tokens
          secret: {secretName: {{ $name }}-tokens}
        {{- with .Values.tls.secret }}
        - name: tls
          secret: {secretName: {{ quote . }}}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $core.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ $core.storage }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels:
    {{- include "clusterd.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ $name }}}
