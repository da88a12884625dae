{{- with .Values.job.command }}
{{- $values := $.Values }}
{{- $isMirror := eq . "mirror" }}
{{- $args := list . "--direct" "--source" $values.cluster.bootstrapServer "--target" $values.target.bootstrapServer "--metrics-listen" (include "verbatim.metricsListen" $) }}
{{- if $values.cluster.secret }}
{{- $args = concat $args (list "--source-command-config" "/etc/verbatim/cluster/client.properties") }}
{{- end }}
{{- if $values.target.secret }}
{{- $args = concat $args (list "--command-config" "/etc/verbatim/target/client.properties") }}
{{- end }}
{{- if $values.metrics.tlsSecret }}
{{- $args = concat $args (list "--metrics-config" "/etc/verbatim/files/metrics.properties") }}
{{- end }}
{{- $copies := include "verbatim.copies" $ }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "verbatim.metadata" $ | nindent 2 }}
spec:
  # Only the operator repeats a migration, because it holds the clients.
  backoffLimit: {{ $isMirror | ternary 2147483647 0 }}
  template:
    metadata:
      {{- include "verbatim.podMetadata" $ | nindent 6 }}
    spec:
      {{- include "verbatim.pod" $ | nindent 6 }}
      restartPolicy: {{ $isMirror | ternary "OnFailure" "Never" }}
      containers:
        - {{- include "verbatim.container" $ | nindent 10 }}
          args: {{ concat (empty $copies | ternary (list .) $args) $values.job.args | toJson }}
          {{- if $isMirror }}
          # A mirror exits with 0 when it is stopped. Its Job must see the eviction first, or it would count as complete.
          lifecycle:
            preStop:
              sleep: { seconds: 10 }
          {{- else }}
          # Without --yes, a migration waits for `kubectl attach`.
          stdin: true
          {{- end }}
          env:
            {{- empty $copies | ternary (include "verbatim.options" $) (include "verbatim.env" $values.env) | trim | nindent 12 }}
          ports:
            - { name: metrics, containerPort: 9644 }
{{- end }}
