apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "milena.name" . }}
  labels: {{- include "milena.labels" . | nindent 4 }}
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
  labels: {{- include "milena.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "milena.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: inside}, {port: outside}, {port: http}]
    - ports: [{port: peer}]
      from:
        - podSelector:
            matchLabels: {{- include "milena.selector" . | nindent 14 }}
{{- end }}
