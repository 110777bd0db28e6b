{{- $name := include "milena.name" . }}
{{- $domain := include "milena.domain" . }}
{{- $external := .Values.external }}
{{- $protocol := empty .Values.securitySecret | ternary "PLAINTEXT" "SASL_SSL" }}
{{- $inside := include "milena.protocol" (list .Values "inside") | default $protocol }}
{{- $outside := include "milena.protocol" (list .Values "outside") | default $protocol }}
{{- $admin := include "milena.adminPort" . }}
{{- $account := .Values.serviceAccount | default dict }}
{{- if eq (int .Values.replicas) 2 }}
{{- fail "replicas must be 1, or 3 and more: two voters cannot lose one" }}
{{- end }}
{{- if and (not .Values.securitySecret) (or .Values.tlsSecret (ne $inside "PLAINTEXT") (ne $outside "PLAINTEXT")) }}
{{- fail "tlsSecret and protected listeners need securitySecret: it has the first user and the secret of the nodes" }}
{{- end }}
{{- if and (eq $external.type "LoadBalancer") (not (contains "{ordinal}" $external.host)) }}
{{- fail "external.host must contain {ordinal}, as in kafka-{ordinal}.example.org: each broker needs a name of its own" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "milena.metadata" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-brokers
  # No broker is ready before a majority runs.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "milena.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "milena.labels" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      annotations: {{- toYaml .Values.podAnnotations | nindent 8 }}
    spec:
      {{- include "milena.pod" . | nindent 6 }}
      {{- if or $account.name $account.create }}
      serviceAccountName: {{ $account.name | default $name | quote }}
      {{- end }}
      # After SIGTERM a broker serves until the controller grants its stop.
      terminationGracePeriodSeconds: {{ include "milena.stopWaitSeconds" . | add 60 }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- else }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {{- include "milena.selector" . | nindent 20 }}
                  matchExpressions: [{key: apps.kubernetes.io/pod-index, operator: In, values: ["0", "1", "2"]}]
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      topologySpreadConstraints:
        {{- $usual := dict "maxSkew" 1 "whenUnsatisfiable" "ScheduleAnyway" "labelSelector" (dict "matchLabels" (include "milena.selector" . | fromYaml)) }}
        {{- range .Values.topologySpreadConstraints | default (list (dict "topologyKey" "topology.kubernetes.io/zone") (dict "topologyKey" "kubernetes.io/hostname")) }}
        - {{ merge (deepCopy .) $usual | toJson }}
        {{- end }}
      containers:
        - name: kafka
          {{- include "milena.container" . | nindent 10 }}
          command:
            - /bin/bash
            - -euc
            - |
              ordinal=${POD_NAME##*-}
              {{- if $external.type }}
              {{- $host := $external.host | replace "{ordinal}" "${ordinal}" | default "$NODE_IP" }}
              {{- if eq $external.type "NodePort" }}
              [[ $NODE_IP != *:* ]] || NODE_IP=[$NODE_IP]
              KAFKA_ADVERTISED_LISTENERS+=,OUTSIDE://{{ $host }}:$(({{ $external.firstNodePort }} + ordinal))
              {{- else }}
              KAFKA_ADVERTISED_LISTENERS+=,OUTSIDE://{{ $host }}:9094
              {{- end }}
              {{- end }}
              exec /etc/kafka/docker/run "KAFKA_NODE_ID=$ordinal" ${ZONE:+"KAFKA_BROKER_RACK=$ZONE"}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NODE_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            # Kubernetes copies this label from the node since 1.35. Without it the broker has no rack.
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: KAFKA_CONTROLLER_QUORUM_VOTERS
              value: "{{ range $n := until (min 3 .Values.replicas | int) }}{{ if $n }},{{ end }}{{ $n }}@{{ $name }}-{{ $n }}.{{ $domain }}:9093{{ end }}"
            - name: KAFKA_ADVERTISED_LISTENERS
              value: INSIDE://$(POD_NAME).{{ $domain }}:9092{{ with $admin }},ADMIN://$(POD_NAME).{{ $domain }}:{{ . }}{{ end }}
            - name: KAFKA_LISTENERS
              value: INSIDE://:9092,CONTROLLER://:9093{{ if $external.type }},OUTSIDE://:9094{{ end }}{{ with $admin }},ADMIN://:{{ . }}{{ end }}
            - name: KAFKA_LISTENER_SECURITY_PROTOCOL_MAP
              value: INSIDE:{{ $inside }},OUTSIDE:{{ $outside }},CONTROLLER:{{ trimPrefix "SASL_" $protocol }}{{ if $admin }},ADMIN:SASL_SSL{{ end }}
            - {name: KAFKA_INTER_BROKER_LISTENER_NAME, value: INSIDE}
            - {name: KAFKA_CONTROLLER_LISTENER_NAMES, value: CONTROLLER}
            {{- if .Values.securitySecret }}
            {{- include "milena.commandVariables" . | nindent 12 }}
            {{- end }}
            {{- if or $admin .Values.tlsSecret }}
            # Many issuers sign no certificate for localhost.
            - {name: MILENA_BOOTSTRAP_SERVERS, value: "{{ $name }}.{{ .Release.Namespace }}.svc:{{ $admin | default 9092 }}"}
            {{- end }}
            {{- include "milena.settings" . | trim | nindent 12 }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: inside, containerPort: 9092}
            - {name: peer, containerPort: 9093}
            - {name: outside, containerPort: 9094}
            - {name: http, containerPort: 9644}
            - {name: registry, containerPort: 8081}
            - {name: rest, containerPort: 8082}
            {{- with $admin }}
            - {name: admin, containerPort: {{ . }}}
            {{- end }}
          # Ready means in sync, so that neither an update nor an eviction takes the next broker too early.
          readinessProbe:
            {{- include "milena.probe" (list . "/readyz") | nindent 12 }}
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe:
            {{- include "milena.probe" (list . "/livez") | nindent 12 }}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            # A broker that hangs cannot ask for its stop.
            terminationGracePeriodSeconds: 10
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            {{- if .Values.securitySecret }}
            {{- include "milena.secretMounts" . | nindent 12 }}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      {{- if or .Values.securitySecret .Values.extraVolumes }}
      volumes:
        {{- if .Values.securitySecret }}
        {{- include "milena.secretVolumes" (dict "Values" .Values "optional" false) | nindent 8 }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.storage.size }}}
