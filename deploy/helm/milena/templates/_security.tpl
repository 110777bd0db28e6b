{{/* The protocol that the values name for a listener, or nothing. Takes the values and the listener's name. */}}
{{- define "milena.protocol" -}}
{{ dig (last .) "protocol" "" ((first .).listeners | default dict) }}
{{- end }}

{{/* The port of a listener for the administrator's commands, or nothing if they can use the inside listener. */}}
{{- define "milena.adminPort" -}}
{{ if and .Values.securitySecret (include "milena.protocol" (list .Values "inside")) }}9095{{ end }}
{{- end }}

{{/*
HTTP or HTTPS: what the port for probes, metrics and console speaks. Nothing if the secret decides that.
A variable in `env` wins over `settings`.
*/}}
{{- define "milena.knownScheme" -}}
{{- $security := get (.Values.settings | default dict) "milena.http.security" }}
{{- range .Values.env }}
{{- if eq .name "KAFKA_MILENA_HTTP_SECURITY" }}
{{- $security = required "set milena.http.security in settings: the probes depend on its value" .value }}
{{- end }}
{{- end }}
{{- if or $security (not .Values.securitySecret) }}
{{- eq ($security | toString | trim | upper) "SSL" | ternary "HTTPS" "HTTP" }}
{{- end }}
{{- end }}

{{/* The same for Prometheus and the Ingress, from the secret if Helm can read it. */}}
{{- define "milena.httpScheme" -}}
{{- with include "milena.knownScheme" . }}
{{- . }}
{{- else }}
{{- $file := lookup "v1" "Secret" .Release.Namespace .Values.securitySecret | dig "data" "server.properties" "" | b64dec }}
{{- regexMatch `(?mi)^\s*milena\.http\.security\s*=\s*SSL` $file | ternary "HTTPS" "HTTP" }}
{{- end }}
{{- end }}

{{/* Takes the context and a path. From within the pod, the port always answers without TLS too. */}}
{{- define "milena.probe" -}}
{{- $path := last . }}
{{- with include "milena.knownScheme" (first .) -}}
httpGet: {path: {{ $path }}, port: http, scheme: {{ . }}}
{{- else -}}
exec: {command: [wget, -q, "-Y", "off", -O, /dev/null, "http://127.0.0.1:9644{{ $path }}"]}
{{- end }}
{{- end }}

{{/* What lets `milena` commands in a pod act as the administrator. */}}
{{- define "milena.commandVariables" -}}
- {name: MILENA_COMMAND_CONFIG, value: /mnt/shared/config/client.properties}
- {name: MILENA_CA_FILE, value: {{ empty .Values.tlsSecret | ternary "/mnt/shared/config/ca.pem" "/mnt/certificate/ca.crt" }}}
{{- end }}

{{- define "milena.secretVolumes" -}}
- name: security
  secret: {secretName: {{ quote .Values.securitySecret }}, defaultMode: 0440, optional: {{ .optional }}}
{{- with .Values.tlsSecret }}
- name: certificate
  secret: {secretName: {{ quote . }}, defaultMode: 0440, optional: {{ $.optional }}}
{{- end }}
{{- end }}

{{- define "milena.secretMounts" -}}
- {name: security, mountPath: /mnt/shared/config, readOnly: true}
{{- if .Values.tlsSecret }}
- {name: certificate, mountPath: /mnt/certificate, readOnly: true}
{{- end }}
{{- end }}
