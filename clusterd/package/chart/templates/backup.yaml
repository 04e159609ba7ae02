{{- $backup := .Values.backup }}
{{- if $backup.enabled }}
{{- if eq (empty $backup.claim) (empty $backup.s3Url) }}
{{- fail "set either backup.claim or backup.s3Url" }}
{{- end -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ .Release.Name }}-backup
  labels:
    {{- include "clusterd.labels" . | nindent 4 }}
spec:
  schedule: {{ quote $backup.schedule }}
  # A repository has one writer at a time.
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      template:
        metadata:
          labels:
            {{- include "clusterd.podLabels" . | nindent 12 }}
            app.kubernetes.io/component: backup
        spec:
          {{- include "clusterd.pod" (list . .Values.core) | nindent 10 }}
          automountServiceAccountToken: false
          {{- with $backup.serviceAccount }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          restartPolicy: Never
          containers:
            - name: backup
              image: {{ include "clusterd.image" . | quote }}
              {{- include "clusterd.container" . | nindent 14 }}
              args:
                - backup
                - --sql-addr={{ .Release.Name }}:6875
                - {{ print "--user=" $backup.user | quote }}
                - {{ print "--to=" ($backup.s3Url | default (print "/backups/" .Release.Name)) | quote }}
                - --keep={{ int64 $backup.keep }}
                {{- /* A given certificate need not name the Service. Then channel binding authenticates the node. */}}
                {{- if not .Values.tls.secret }}
                - --tls-ca=/etc/clusterd/ca.crt
                {{- end }}
              env:
                - name: PGPASSWORD
                  valueFrom:
                    secretKeyRef: {name: {{ $backup.passwordSecret | default (include "clusterd.passwordSecret" .) | quote }}, key: password}
              {{- if and $backup.s3Url (or $backup.s3Secret (not $backup.serviceAccount)) }}
              envFrom:
                - secretRef:
                    name: {{ required "backup.s3Url needs backup.s3Secret or backup.serviceAccount" $backup.s3Secret | quote }}
              {{- end }}
              resources: {{ toJson $backup.resources }}
              volumeMounts:
                - {name: status, mountPath: /etc/clusterd, readOnly: true}
                {{- if $backup.claim }}
                - {name: backups, mountPath: /backups}
                {{- end }}
          volumes:
            - name: status
              configMap: {name: {{ .Release.Name }}-status}
            {{- with $backup.claim }}
            - name: backups
              persistentVolumeClaim: {claimName: {{ quote . }}}
            {{- end }}
{{- end }}
