{{- $name := include "milena.name" . }}
{{- $domain := include "milena.domain" . }}
{{- $external := .Values.external }}
{{- $protocol := empty .Values.securitySecret | ternary "PLAINTEXT" "SASL_SSL" }}
{{- /* `--reuse-values` gives no value that an earlier chart lacked. */}}
{{- $stopWait := hasKey .Values "stopWaitSeconds" | ternary .Values.stopWaitSeconds 600 | int }}
{{- $settings := deepCopy (.Values.settings | default dict) }}
{{- $_ := set $settings "milena.api.hosts" (list (get $settings "milena.api.hosts") (print $name "." .Release.Namespace) | compact | join ",") }}
{{- with (.Values.console | default dict).host }}
{{- $_ := set $settings "milena.console.hosts" (list (get $settings "milena.console.hosts") . | compact | join ",") }}
{{- end }}
{{- if and (eq $external.type "LoadBalancer") (not (contains "{ordinal}" $external.host)) }}
{{- fail "external.host must contain {ordinal}, as in kafka-{ordinal}.example.org: each broker needs a name of its own" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "milena.labels" . | nindent 4 }}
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
      terminationGracePeriodSeconds: {{ add $stopWait 60 }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      topologySpreadConstraints:
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "milena.selector" $ | nindent 14 }}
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
              value: "{{ range $n := until 3 }}{{ if $n }},{{ end }}{{ $n }}@{{ $name }}-{{ $n }}.{{ $domain }}:9093{{ end }}"
            - name: KAFKA_ADVERTISED_LISTENERS
              value: INSIDE://$(POD_NAME).{{ $domain }}:9092
            - name: KAFKA_LISTENERS
              value: INSIDE://:9092,CONTROLLER://:9093{{ if $external.type }},OUTSIDE://:9094{{ end }}
            - name: KAFKA_LISTENER_SECURITY_PROTOCOL_MAP
              value: INSIDE:{{ $protocol }},OUTSIDE:{{ $protocol }},CONTROLLER:{{ trimPrefix "SASL_" $protocol }}
            - {name: KAFKA_INTER_BROKER_LISTENER_NAME, value: INSIDE}
            - {name: KAFKA_CONTROLLER_LISTENER_NAMES, value: CONTROLLER}
            {{- if .Values.securitySecret }}
            - {name: KAFKA_SSL_KEYSTORE_LOCATION, value: /mnt/shared/config/broker.pem}
            {{- include "milena.commandVariables" . | nindent 12 }}
            {{- end }}
            {{- range $key, $value := $settings }}
            - name: {{ $key | replace "_" "__" | replace "-" "___" | replace "." "_" | upper | print "KAFKA_" | quote }}
              {{- /* The broker reads backslashes in Kafka's settings as in a properties file. */}}
              {{- $backslash := hasPrefix "milena." $key | ternary `\` `\\` }}
              {{- /* Helm prints large numbers as 6.048e+08, and Kubernetes expands $(NAME). */}}
              value: {{ kindIs "string" $value | ternary $value (toJson $value) | replace `\` $backslash | replace "$" "$$" | quote }}
            {{- end }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: inside, containerPort: 9092}
            - {name: peer, containerPort: 9093}
            - {name: outside, containerPort: 9094}
            - {name: http, containerPort: 9644}
          # Ready means in sync, so that neither an update nor an eviction takes the next broker too early.
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: {{ include "milena.httpScheme" . }}}
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: {{ include "milena.httpScheme" . }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {{- toYaml .Values.resources | nindent 12 }}
          # Kubernetes replaces a pod even while one with a lower number is down. So the pod itself waits.
          lifecycle:
            preStop:
              exec:
                command:
                  - /bin/bash
                  - -c
                  - |
                    while ((SECONDS < {{ $stopWait }})) && exec 3<>/dev/tcp/127.0.0.1/9644; do
                      printf 'GET /safe-to-stop?ignore=readiness HTTP/1.0\r\n\r\n' >&3
                      read -r -t 10 _ code _ <&3 && [ "$code" = 200 ] && break
                      sleep 1
                    done
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            {{- if .Values.securitySecret }}
            - {name: security, mountPath: /mnt/shared/config, readOnly: true}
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
