{{- $name := include "milena.name" . }}
# The address that clients begin with.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "milena.metadata" . | nindent 2 }}
spec:
  # Under overload every broker lags in some partition and is not ready, while the cluster serves.
  publishNotReadyAddresses: true
  selector: {{- include "milena.selector" . | nindent 4 }}
  ports:
    - {name: inside, port: 9092}
    - {name: registry, port: 8081}
    - {name: rest, port: 8082}
    {{- with include "milena.adminPort" . }}
    - {name: admin, port: {{ . }}}
    {{- end }}
---
# The addresses of single brokers. They must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-brokers
  {{- include "milena.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "milena.selector" . | nindent 4 }}
  ports:
    - {name: inside, port: 9092}
    - {name: peer, port: 9093}
{{- if .Values.external.type }}
{{- range $n := until (int .Values.replicas) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $n }}-outside
  {{- include "milena.metadata" $ | nindent 2 }}
  annotations: {{- toJson $.Values.external.annotations | replace "{ordinal}" (toString $n) | nindent 4 }}
spec:
  type: {{ $.Values.external.type }}
  # A broker that lags in one partition is not ready, and still leads others.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $n }}
  ports:
    - name: outside
      port: 9094
      {{- if eq $.Values.external.type "NodePort" }}
      nodePort: {{ add $.Values.external.firstNodePort $n }}
      {{- end }}
{{- end }}
{{- end }}
