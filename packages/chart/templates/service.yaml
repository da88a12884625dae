{{- if not .Values.job.command }}
{{- $listener := .Values.listener }}
apiVersion: v1
kind: Service
metadata:
  {{- include "verbatim.metadata" . | nindent 2 }}
  annotations:
    {{- toYaml .Values.service.annotations | nindent 4 }}
spec:
  {{- range $key, $value := omit .Values.service "annotations" }}
  {{- if $value }}
  {{- toYaml (dict $key $value) | nindent 2 }}
  {{- end }}
  {{- end }}
  selector:
    {{- include "verbatim.selector" . | nindent 4 }}
  ports:
    - { name: kafka, port: {{ $listener.port }}, targetPort: 9192 }
    {{- if not $listener.brokerNames }}
    {{- range untilStep 1 (int (add1 $listener.brokerPorts)) 1 }}
    - { name: broker-{{ . }}, port: {{ add $listener.port . }}, targetPort: {{ add 9192 . }} }
    {{- end }}
    {{- end }}
{{- with .Values.tlsRoute.parentRefs }}
---
{{- $versions := $.Capabilities.APIVersions }}
apiVersion: gateway.networking.k8s.io/{{ $versions.Has "gateway.networking.k8s.io/v1/TLSRoute" | ternary "v1" "v1alpha2" }}
kind: TLSRoute
metadata:
  {{- include "verbatim.metadata" $ | nindent 2 }}
spec:
  parentRefs:
    {{- toYaml . | nindent 4 }}
  hostnames:
    - {{ $listener.host | quote }}
    - {{ regexReplaceAll "^[^.]*" $listener.brokerNames "*" | quote }}
  rules:
    - backendRefs:
        - { name: {{ $.Release.Name | quote }}, port: {{ $listener.port }} }
{{- end }}
{{- end }}
