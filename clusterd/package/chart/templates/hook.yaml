{{- define "clusterd.hook" -}}
metadata:
  name: {{ .Release.Name }}-hook
  labels:
    {{- include "clusterd.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
{{- $name := .Release.Name -}}
apiVersion: v1
kind: ServiceAccount
{{ include "clusterd.hook" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "clusterd.hook" . }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get, patch]}
  - {apiGroups: [""], resources: [persistentvolumeclaims, pods], verbs: [list]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-status], verbs: [get]}
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ $name }}-password], verbs: [get, patch]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ $name }}-tokens], verbs: [get, patch, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "clusterd.hook" . }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-hook}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-hook}
---
# Creates the first password and the bootstrap token. Before a scale-down it waits until the nodes are removed.
# It also waits until the restart of a pod would leave a majority.
apiVersion: batch/v1
kind: Job
{{ include "clusterd.hook" . }}
    helm.sh/hook-weight: "1"
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # A second attempt could remove nodes after Helm has given up.
  backoffLimit: 0
  activeDeadlineSeconds: {{ add .Values.scaleDownTimeoutSeconds 300 }}
  # With plain manifests nothing else deletes it, and a Job cannot be changed.
  ttlSecondsAfterFinished: 60
  template:
    metadata:
      labels:
        {{- include "clusterd.podLabels" . | nindent 8 }}
        app.kubernetes.io/component: hook
    spec:
      {{- include "clusterd.pod" (list . .Values.core) | nindent 6 }}
      serviceAccountName: {{ $name }}-hook
      restartPolicy: Never
      containers:
        - name: hook
          image: {{ include "clusterd.image" . | quote }}
          {{- include "clusterd.container" . | nindent 10 }}
          args:
            - helm-hook
            - --replicas={{ .Values.replicas }}
            - --timeout-seconds={{ .Values.scaleDownTimeoutSeconds }}
            {{- if not .Values.passwordSecret }}
            - --password-secret={{ $name }}-password
            {{- end }}
          env:
            - {name: CORE_STATEFULSET, value: {{ $name }}}
            # Not a flag, which the image of an older release would refuse.
            - {name: KEEP_MAJORITY, value: {{ not .Values.allowDegradedUpgrade | quote }}}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 256Mi}
