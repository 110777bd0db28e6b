{{- if .Values.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "milena.name" . }}
  {{- include "milena.metadata" . | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "milena.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      scheme: {{ include "milena.httpScheme" . | lower }}
      {{- with omit (.Values.podMonitorEndpoint | default dict) "port" "scheme" "relabelings" }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      relabelings:
        # The label by which the alerts and the dashboard in deploy/monitoring tell clusters apart.
        - {targetLabel: kafka_cluster, replacement: {{ printf "%s/%s" .Release.Namespace .Release.Name | quote }}}
        # The labels by which Strimzi's dashboards select brokers.
        - {targetLabel: strimzi_io_cluster, replacement: {{ include "milena.name" . | trimSuffix "-kafka" | quote }}}
        - {targetLabel: kubernetes_pod_name, sourceLabels: [__meta_kubernetes_pod_name]}
        {{- range (.Values.podMonitorEndpoint | default dict).relabelings }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
