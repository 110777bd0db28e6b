{{- if .Values.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "milena.name" . }}
  labels: {{- include "milena.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "milena.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      # The labels by which Strimzi's dashboards select brokers.
      relabelings:
        - {targetLabel: strimzi_io_cluster, replacement: {{ include "milena.name" . | trimSuffix "-kafka" | quote }}}
        - {targetLabel: kubernetes_pod_name, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
