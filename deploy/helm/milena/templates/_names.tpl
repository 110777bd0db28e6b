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

{{- define "milena.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* HTTP or HTTPS: what the port for probes, metrics and console speaks. A variable in `env` wins over `settings`. */}}
{{- define "milena.httpScheme" -}}
{{- $security := get (.Values.settings | default dict) "milena.http.security" }}
{{- range .Values.env }}
{{- if eq .name "KAFKA_MILENA_HTTP_SECURITY" }}
{{- $security = required "set milena.http.security in settings: the probes depend on its value" .value }}
{{- end }}
{{- end }}
{{- eq ($security | toString | trim | upper) "SSL" | ternary "HTTPS" "HTTP" }}
{{- end }}

{{/* What lets `milena` commands in a pod act as the administrator. */}}
{{- define "milena.commandVariables" -}}
- {name: MILENA_COMMAND_CONFIG, value: /mnt/shared/config/client.properties}
- {name: MILENA_CA_FILE, value: /mnt/shared/config/ca.pem}
{{- end }}

{{/* The fields that the pods of the brokers share with that of the upgrade check. */}}
{{- define "milena.pod" -}}
# A service named kafka would set KAFKA_PORT, which the broker reads as a setting.
enableServiceLinks: false
automountServiceAccountToken: false
imagePullSecrets: {{- toYaml .Values.image.pullSecrets | nindent 2 }}
nodeSelector: {{- toYaml .Values.nodeSelector | nindent 2 }}
tolerations: {{- toYaml .Values.tolerations | nindent 2 }}
securityContext:
  runAsNonRoot: true
  runAsUser: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.securitySecret }}
volumes:
  - name: security
    secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- end }}
{{- end }}

{{- define "milena.container" -}}
image: {{ include "milena.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
{{- end }}
