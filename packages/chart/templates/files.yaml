apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "verbatim.metadata" . | nindent 2 }}
data:
  {{- include "verbatim.files" . | nindent 2 }}
