{{/* Pods are RELEASE-kafka-N, the form by which Strimzi's dashboards select them. */}}
{{- define "milena.name" -}}
{{ .Release.Name | trunc 40 | trimSuffix "-" }}-kafka
{{- end }}

{{/* What follows a pod's name in its address. */}}
{{- define "milena.domain" -}}
{{ include "milena.name" . }}-brokers.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "milena.selector" -}}
app.kubernetes.io/name: milena
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "milena.labels" -}}
{{ include "milena.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}
