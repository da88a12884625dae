{{- /* Refuses values with which no pod could work. */}}
{{- with .Values }}
{{- $hasTls := hasSuffix "SSL" .listener.protocol }}
{{- if not .cluster.bootstrapServer }}
{{- fail "set cluster.bootstrapServer to the brokers of the cluster that the clients use" }}
{{- else if and (not .target.bootstrapServer) (or .job.command .target.secret .target.loginsSecret) }}
{{- fail "set target.bootstrapServer to the brokers of the new cluster" }}
{{- else if and .job.args (not .job.command) }}
{{- fail "set job.command to mirror or migrate, because there are job.args" }}
{{- else if and .job.command (lookup "apps/v1" "Deployment" $.Release.Namespace $.Release.Name) }}
{{- fail "this release has gateways, which a Job would replace: install the Job under another name" }}
{{- else if contains "@" .image.repository }}
{{- fail "put the digest into image.digest" }}
{{- else if and .metrics.podMonitor (not (and .metrics.tlsSecret .metrics.serverName)) }}
{{- fail "metrics.podMonitor needs metrics.tlsSecret and metrics.serverName, because metrics leave a pod only with TLS" }}
{{- else if include "verbatim.copies" $ }}
{{- else if and $hasTls (not (or .listener.tlsSecret .listener.secret)) }}
{{- fail "set listener.tlsSecret to a Secret with the certificate, or listener.protocol to PLAINTEXT in a trusted network" }}
{{- else if and (not $hasTls) (or .listener.tlsSecret .listener.brokerNames) }}
{{- fail "listener.tlsSecret and listener.brokerNames need the listener.protocol SASL_SSL or SSL" }}
{{- else if and .listener.brokerNames (not (and .listener.host (contains "{id}" .listener.brokerNames))) }}
{{- fail "listener.brokerNames must be a host name with {id}, such as b{id}.kafka.example, and needs listener.host" }}
{{- else if contains ":" (cat .listener.host .listener.brokerNames) }}
{{- fail "listener.host and listener.brokerNames are host names: put the port into listener.port" }}
{{- else if and (hasPrefix "SASL" .listener.protocol) (not (or .listener.secret .cluster.loginsSecret)) }}
{{- fail "set cluster.loginsSecret to the logins of the clients; before a cluster without logins, set listener.protocol to SSL, or listener.secret" }}
{{- else if and .service.externalTrafficPolicy (eq .service.type "ClusterIP") }}
{{- fail "service.externalTrafficPolicy needs the service.type LoadBalancer" }}
{{- else if and .tlsRoute.parentRefs (not (regexMatch "^[^.]*\\{id\\}[^.]*\\." .listener.brokerNames)) }}
{{- fail "a TLSRoute needs listener.brokerNames with {id} before the first dot, such as b{id}.kafka.example" }}
{{- end }}
{{- end }}
