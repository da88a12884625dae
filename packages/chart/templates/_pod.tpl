{{/* What the pods of gateways and of a Job have in common. */}}

{{/* Is not empty for a Job that copies topics, and so needs nothing of a gateway. */}}
{{- define "verbatim.copies" -}}
{{ if has .Values.job.command (list "mirror" "migrate") }}yes{{ end }}
{{- end }}

{{- define "verbatim.selector" -}}
app.kubernetes.io/name: verbatim
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "verbatim.labels" -}}
{{ include "verbatim.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "verbatim.metadata" -}}
name: {{ .Release.Name | quote }}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "verbatim.labels" . | nindent 2 }}
{{- end }}

{{/* The name of the Secret for each folder in /etc/verbatim, as YAML. */}}
{{- define "verbatim.secrets" -}}
{{- $all := dict "cluster" .Values.cluster.secret "target" .Values.target.secret "metrics" .Values.metrics.tlsSecret }}
{{- if not (include "verbatim.copies" .) }}
{{- $all = merge $all (dict "cluster-logins" .Values.cluster.loginsSecret "target-logins" .Values.target.loginsSecret "tls" .Values.listener.tlsSecret "listener" .Values.listener.secret) }}
{{- end }}
{{- range $folder, $secret := $all }}
{{- if $secret }}
{{ $folder }}: {{ $secret | quote }}
{{- end }}
{{- end }}
{{- end }}

{{- define "verbatim.metricsListen" -}}
{{ if .Values.metrics.tlsSecret }}0.0.0.0{{ else }}127.0.0.1{{ end }}:9644
{{- end }}

{{- define "verbatim.podMetadata" -}}
labels:
  {{- toYaml (merge (include "verbatim.labels" . | fromYaml) .Values.podLabels) | nindent 2 }}
annotations:
  {{- /* The program reads these files only at its start. */}}
  {{- toYaml (merge (dict "checksum/files" (include "verbatim.files" . | sha256sum)) .Values.podAnnotations) | nindent 2 }}
{{- end }}

{{- define "verbatim.pod" -}}
automountServiceAccountToken: false
# The variables of a Service could be mistaken for options.
enableServiceLinks: false
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $key := list "serviceAccountName" "priorityClassName" "imagePullSecrets" "nodeSelector" "tolerations" "affinity" }}
{{- with index $.Values $key }}
{{ toYaml (dict $key .) }}
{{- end }}
{{- end }}
volumes:
  - name: tmp
    emptyDir: {}
  - name: files
    configMap: { name: {{ .Release.Name | quote }} }
  {{- range $folder, $secret := include "verbatim.secrets" . | fromYaml }}
  - name: {{ $folder }}
    secret: { secretName: {{ $secret | quote }}, defaultMode: 288 }
  {{- end }}
  {{- range $number, $secret := .Values.extraSecrets }}
  - name: extra-{{ $number }}
    secret: { secretName: {{ $secret | quote }}, defaultMode: 288 }
  {{- end }}
{{- end }}

{{- define "verbatim.container" -}}
name: verbatim
{{- with .Values.image }}
image: "{{ .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}"
{{- end }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
workingDir: /tmp
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
resources:
  {{- toYaml .Values.resources | nindent 2 }}
volumeMounts:
  - { name: tmp, mountPath: /tmp }
  - { name: files, mountPath: /etc/verbatim/files, readOnly: true }
  {{- /* Kubernetes updates whole folders, but no subPath. */}}
  {{- range $folder, $secret := include "verbatim.secrets" . | fromYaml }}
  - { name: {{ $folder }}, mountPath: /etc/verbatim/{{ $folder }}, readOnly: true }
  {{- end }}
  {{- range $number, $secret := .Values.extraSecrets }}
  - { name: extra-{{ $number }}, mountPath: /etc/verbatim/secrets/{{ $secret }}, readOnly: true }
  {{- end }}
{{- end }}

{{/* Turns a dictionary into variables, and leaves out the empty ones. */}}
{{- define "verbatim.env" -}}
{{- range $name, $value := . }}
{{- if $value }}
- { name: {{ $name | quote }}, value: {{ $value | quote }} }
{{- end }}
{{- end }}
{{- end }}

{{- define "verbatim.files" -}}
metrics.properties: |
  ssl.certificate.location=/etc/verbatim/metrics/tls.crt
  ssl.key.location=/etc/verbatim/metrics/tls.key
  verbatim.status.page={{ .Values.metrics.statusPage | default "public" }}
{{- if not (or (include "verbatim.copies" .) .Values.listener.secret) }}
listener.properties: |
  {{- if hasSuffix "SSL" .Values.listener.protocol }}
  ssl.certificate.location=/etc/verbatim/tls/tls.crt
  ssl.key.location=/etc/verbatim/tls/tls.key
  {{- end }}
  {{- if hasPrefix "SASL" .Values.listener.protocol }}
  sasl.enabled.mechanisms={{ .Values.listener.mechanisms }}
  {{- end }}
{{- end }}
{{- end }}
