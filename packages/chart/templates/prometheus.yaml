{{- $metrics := .Values.metrics }}
{{- if $metrics.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- toYaml (merge (include "verbatim.metadata" . | fromYaml) (dict "labels" $metrics.labels)) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "verbatim.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      scheme: https
      tlsConfig:
        serverName: {{ $metrics.serverName | quote }}
        ca:
          secret: { name: {{ $metrics.tlsSecret | quote }}, key: ca.crt }
      # The alert rules know this name.
      relabelings:
        - { action: replace, targetLabel: job, replacement: verbatim }
{{- end }}
{{- if and $metrics.prometheusRule (not .Values.job.command) }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- toYaml (merge (include "verbatim.metadata" . | fromYaml) (dict "labels" $metrics.labels)) | nindent 2 }}
spec:
  {{- .Files.Get "alerts.yml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
