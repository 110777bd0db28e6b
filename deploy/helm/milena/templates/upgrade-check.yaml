{{- /* Kubernetes deletes the highest pod although a lower one is down, and kills it when its grace period ends. */}}
{{- if and .Release.IsUpgrade .Values.upgradeCheck }}
{{- $down := "" }}
{{- range $n := until (int .Values.replicas) }}
{{- with lookup "v1" "Pod" $.Release.Namespace (print (include "milena.name" $) "-" $n) }}
{{- $broker := dict }}
{{- range .status.containerStatuses }}{{ if eq .name "kafka" }}{{ $broker = . }}{{ end }}{{ end }}
{{- if and $down $broker.ready }}
{{- fail (printf "%s does not run, and an update would stop %s first: mend it, or set upgradeCheck=false if this update does so, and then delete that pod" $down .metadata.name) }}
{{- end }}
{{- if not (dig "state" "running" false $broker) }}{{ $down = .metadata.name }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
