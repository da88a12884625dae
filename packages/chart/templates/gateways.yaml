{{- if not .Values.job.command }}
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
            {{- include "verbatim.options" . | trim | nindent 12 }}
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
