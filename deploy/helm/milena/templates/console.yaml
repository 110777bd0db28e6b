{{- $name := include "milena.name" . }}
{{- $console := .Values.console | default dict }}
{{- if $console.host }}
{{- if ge (int $console.broker) (int .Values.replicas) }}
{{- fail "console.broker must be below replicas" }}
{{- end }}
{{- if and .Values.securitySecret (not $console.tlsSecret) }}
{{- fail "console.tlsSecret is needed with securitySecret: browsers would send passwords unencrypted" }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-console
  {{- include "milena.metadata" . | nindent 2 }}
spec:
  # The console is needed most while its broker is not ready.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ int $console.broker }}
  ports:
    - {name: http, port: 9644, appProtocol: {{ include "milena.httpScheme" . | lower }}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name }}-console
  {{- include "milena.metadata" . | nindent 2 }}
  annotations: {{- toYaml ($console.annotations | default dict) | nindent 4 }}
spec:
  {{- with $console.ingressClassName }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with $console.tlsSecret }}
  tls:
    - {hosts: [{{ quote $console.host }}], secretName: {{ quote . }}}
  {{- end }}
  rules:
    - host: {{ quote $console.host }}
      http:
        paths:
          # Metrics and events stay inside of the cluster.
          - path: /console
            pathType: Prefix
            backend:
              service: {name: {{ $name }}-console, port: {name: http}}
{{- end }}
