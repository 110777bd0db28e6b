{{- if ne (toString .Values.upgradeCheck) "false" }}
# Fails `helm upgrade` before it changes anything, while a broker is down or a replica is out of sync.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "milena.name" . }}-upgrade-check
  labels: {{- include "milena.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    # Without the labels of the brokers, so that no service sends clients here.
    spec:
      {{- include "milena.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: health
          {{- include "milena.container" . | nindent 10 }}
          command: [milena, cluster, health, --wait, --timeout, 2m, -b, "{{ include "milena.name" . }}.{{ .Release.Namespace }}.svc:9092"]
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 512Mi}
          {{- if .Values.securitySecret }}
          env: {{- include "milena.commandVariables" . | nindent 12 }}
          volumeMounts:
            - {name: security, mountPath: /mnt/shared/config, readOnly: true}
          {{- end }}
{{- end }}
