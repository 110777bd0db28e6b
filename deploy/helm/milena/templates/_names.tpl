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

{{- define "milena.metadata" -}}
namespace: {{ quote .Release.Namespace }}
labels: {{- include "milena.labels" . | nindent 2 }}
{{- end }}

{{- define "milena.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* The fields that the pods of the brokers share with those of the jobs. */}}
{{- define "milena.pod" -}}
# A service named kafka would set KAFKA_PORT, which the broker reads as a setting.
enableServiceLinks: false
automountServiceAccountToken: false
imagePullSecrets: {{- toYaml .Values.image.pullSecrets | nindent 2 }}
nodeSelector: {{- toYaml .Values.nodeSelector | nindent 2 }}
tolerations: {{- toYaml .Values.tolerations | nindent 2 }}
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- /* `--reuse-values` gives no value that an earlier chart lacked, and keeps a null. */}}
{{- range $key, $value := hasKey .Values "podSecurityContext" | ternary .Values.podSecurityContext (dict "runAsUser" 1000 "fsGroup" 1000) }}
{{- $_ := set $context $key $value }}
{{- if or (kindIs "invalid" $value) (eq (toString $value) "") }}{{ $_ := unset $context $key }}{{ end }}
{{- end }}
securityContext: {{- toYaml $context | nindent 2 }}
{{- end }}

{{- define "milena.container" -}}
image: {{ include "milena.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
{{- end }}
