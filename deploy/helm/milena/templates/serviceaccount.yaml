{{- $account := .Values.serviceAccount | default dict }}
{{- if $account.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $account.name | default (include "milena.name" .) | quote }}
  {{- include "milena.metadata" . | nindent 2 }}
  annotations: {{- toYaml ($account.annotations | default dict) | nindent 4 }}
{{- end }}
