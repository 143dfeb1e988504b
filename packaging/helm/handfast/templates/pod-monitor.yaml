{{- if (.Values.podMonitor).enabled -}}
{{- $metadata := include "handfast.metadata" . | fromYaml -}}
{{- $ca := .Values.caSecret | default .Values.tlsSecret | required "podMonitor needs tlsSecret or caSecret" -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "handfast.name" . }}
  {{- merge $metadata (pick .Values.podMonitor "labels") | toYaml | nindent 2 }}
spec:
  # The job is named handfast, as the alert rules expect.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "handfast.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: handfast
      path: /metrics
      scheme: https
      authorization:
        credentials: {name: {{ quote .Values.existingSecret }}, key: {{ quote .Values.podMonitor.key }}}
      tlsConfig:
        # Prometheus connects to a pod's IP address, which the certificate does not cover.
        serverName: {{ include "handfast.serviceHost" . }}
        ca:
          secret: {name: {{ quote $ca }}, key: ca.crt}
      relabelings:
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
        - {action: replace, targetLabel: queue_manager, replacement: {{ .Release.Namespace }}/{{ include "handfast.name" . }}}
{{- end }}
