{{/* The options of a gateway. They are variables, so that commands in `kubectl exec` have them too. */}}
{{- define "verbatim.options" -}}
{{- $listener := .Values.listener }}
{{- $host := $listener.host | default (printf "%s.%s.svc" .Release.Name .Release.Namespace) }}
{{- $file := printf "/etc/verbatim/%s/listener.properties" ($listener.secret | empty | ternary "files" "listener") }}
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
{{- include "verbatim.env" (merge (dict) .Values.env $options) }}
{{- end }}
