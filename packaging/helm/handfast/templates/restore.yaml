{{- if .Values.restore -}}
{{- $backups := required "restore needs backup.claimName, which holds the archive" (.Values.backup).claimName -}}
{{- $labels := include "handfast.roleSelector" (list . "restore") | fromYaml -}}
# The first member's claim, which the StatefulSet finds by its name. It must outlast the removal of `restore`.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ include "handfast.name" . }}-0
  {{- include "handfast.metadata" . | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false
spec:
  {{- include "handfast.claim" . | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "handfast.name" . }}-restore
  {{- include "handfast.metadata" . | nindent 2 }}
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        {{- merge $labels (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      annotations: {{ .Values.backup.podAnnotations | default dict | toJson }}
    spec:
      {{- include "handfast.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: restore
          {{- include "handfast.container" (merge (pick .Values "image" "imagePullPolicy") .Values.backup) | nindent 10 }}
          args: [restore, --data=/var/lib/handfast/data, {{ printf "--archive=/backups/%s" .Values.restore | quote }}]
          volumeMounts:
            - {name: data, mountPath: /var/lib/handfast}
            - {name: backups, mountPath: /backups, readOnly: true}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ include "handfast.name" . }}-0}
        - name: backups
          persistentVolumeClaim: {claimName: {{ quote $backups }}}
{{- end }}
