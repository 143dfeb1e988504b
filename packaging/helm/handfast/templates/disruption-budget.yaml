{{- if gt (int .Values.members) 1 -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "handfast.name" . }}
  {{- include "handfast.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  # Without a quorum no pod is ready, and by default no node could be drained then.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "handfast.selector" . | nindent 6 }}
{{- end }}
