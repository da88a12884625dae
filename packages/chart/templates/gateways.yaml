{{- if not .Values.job.command }}
{{- $listener := .Values.listener }}
{{- $host := $listener.host | default (printf "%s.%s.svc" .Release.Name .Release.Namespace) }}
{{- $file := printf "/etc/verbatim/%s/listener.properties" ($listener.secret | empty | ternary "files" "listener") }}
{{- /* The options are variables, so that commands in `kubectl exec` have them too. */}}
{{- $options := dict
  "VERBATIM_BOOTSTRAP_SERVER" .Values.cluster.bootstrapServer
  "VERBATIM_COMMAND_CONFIG" (and .Values.cluster.secret "/etc/verbatim/cluster/client.properties")
  "VERBATIM_GATEWAY_LOGINS" (and .Values.cluster.loginsSecret "/etc/verbatim/cluster-logins")
  "VERBATIM_GATEWAY_TARGET" .Values.target.bootstrapServer
  "VERBATIM_GATEWAY_TARGET_COMMAND_CONFIG" (and .Values.target.secret "/etc/verbatim/target/client.properties")
  "VERBATIM_GATEWAY_TARGET_LOGINS" (and .Values.target.loginsSecret "/etc/verbatim/target-logins")
  "VERBATIM_GATEWAY_LISTEN" (printf "%s://0.0.0.0:9192" $listener.protocol)
  "VERBATIM_GATEWAY_LISTENER_CONFIG" (and (ne $listener.protocol "PLAINTEXT") $file)
  "VERBATIM_GATEWAY_ADVERTISE" (printf "%s:%d" $host (int $listener.port))
  "VERBATIM_GATEWAY_ADVERTISE_BROKERS" $listener.brokerNames
  "VERBATIM_GATEWAY_PROXY_PROTOCOL_FROM" (join "," $listener.proxyProtocolFrom)
  "VERBATIM_GATEWAY_METRICS_LISTEN" (include "verbatim.metricsListen" .)
  "VERBATIM_GATEWAY_METRICS_CONFIG" (and .Values.metrics.tlsSecret "/etc/verbatim/files/metrics.properties")
  "XDG_CACHE_HOME" "/tmp/cache" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "verbatim.metadata" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  minReadySeconds: {{ .Values.deregistrationSeconds }}
  strategy:
    rollingUpdate: { maxUnavailable: 0, maxSurge: 1 }
  selector:
    matchLabels:
      {{- include "verbatim.selector" . | nindent 6 }}
  template:
    metadata:
      {{- include "verbatim.podMetadata" . | nindent 6 }}
    spec:
      {{- include "verbatim.pod" . | nindent 6 }}
      # After the hook, a gateway answers the requests in flight, and signs off at the cluster.
      terminationGracePeriodSeconds: {{ add .Values.deregistrationSeconds 30 }}
      topologySpreadConstraints:
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "verbatim.selector" $ | nindent 14 }}
        {{- end }}
      containers:
        - {{- include "verbatim.container" . | nindent 10 }}
          args: [gateway]
          env:
            {{- include "verbatim.env" (merge (dict) .Values.env $options) | trim | nindent 12 }}
          ports:
            - { name: kafka, containerPort: 9192 }
            - { name: metrics, containerPort: 9644 }
          # A gateway compiles its rules before it answers.
          startupProbe:
            exec: { command: [/verbatim, health, --gateway, "9192"] }
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 300
          # An outage of the cluster fails only the last probe: a restart would not help.
          livenessProbe:
            exec: { command: [/verbatim, health, --gateway, "9192"] }
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 3
          readinessProbe:
            exec: { command: [/verbatim, health, --gateway, "9192", --ready] }
            periodSeconds: 3
            timeoutSeconds: 3
            failureThreshold: 3
          lifecycle:
            preStop:
              sleep: { seconds: {{ .Values.deregistrationSeconds }} }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "verbatim.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "verbatim.selector" . | nindent 6 }}
{{- end }}
