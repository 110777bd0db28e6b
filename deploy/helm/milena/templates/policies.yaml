apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "milena.name" . }}
  {{- include "milena.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "milena.selector" . | nindent 6 }}
{{- if .Values.networkPolicy }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "milena.name" . }}
  {{- include "milena.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "milena.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: inside}, {port: outside}, {port: http}, {port: registry}, {port: rest}{{ if include "milena.adminPort" . }}, {port: admin}{{ end }}]
    - ports: [{port: peer}]
      from:
        - podSelector:
            matchLabels: {{- include "milena.selector" . | nindent 14 }}
{{- end }}
