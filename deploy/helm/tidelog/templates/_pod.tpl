{{/* The template of a node's pod. Fields that Kubernetes would fill in are written out where Argo CD would see a difference. */}}
{{- define "tidelog.pod" -}}
{{- $name := include "tidelog.name" . -}}
{{- $labels := include "tidelog.labels" . -}}
{{- $tlsSecret := include "tidelog.tlsSecret" . -}}
{{- $external := .Values.oneAddress.host -}}
{{- $peers := list -}}
{{- $join := list -}}
{{- /* At most three founders, so scaling a cluster restarts no pod. */ -}}
{{- range $id := until (min .Values.replicas 3 | int) -}}
{{- $address := printf "%s-%d.%s-nodes:9093" $name $id $name -}}
{{- $peers = printf "%d@%s" $id $address | append $peers -}}
{{- $join = append $join $address -}}
{{- end -}}
{{- $resources := deepCopy (.Values.resources | default dict) -}}
{{- if .Values.stateless -}}
{{- $resources = merge $resources (dict "requests" (dict "ephemeral-storage" (.Values.volume.size | default "10Gi"))) -}}
{{- end -}}
{{- $stopWait := hasKey .Values "stopWaitSeconds" | ternary .Values.stopWaitSeconds 300 | int }}
    metadata:
      labels:
        {{- $identity := empty (include "tidelog.usesAzureIdentity" .) | ternary dict (dict "azure.workload.identity/use" "true") }}
        {{- merge (dict "app" $name) $identity .Values.podLabels | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "tidelog.podFields" . }}
      # On SIGTERM the node waits while another is away (TIDELOG_STOP_WAIT_MS), and then has a minute to hand its partitions over.
      terminationGracePeriodSeconds: {{ add $stopWait 60 }}
      # The variables for a service named tidelog would look like settings (TIDELOG_PORT).
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        {{- if include "tidelog.hasFixedUser" . }}
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        {{- end }}
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        {{- include "tidelog.affinity" . | nindent 8 }}
      {{- if .Values.zones.enabled }}
      # This also keeps the pods off machines without a zone.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          minDomains: {{ .Values.zones.minimum }}
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{ $labels }}
      {{- end }}
      {{- with .Values.initContainers }}
      initContainers:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: tidelog
          image: {{ quote .Values.image }}
          {{- if .Values.zones.enabled }}
          # A missing label gives an empty variable, which the broker would ignore.
          command:
            - /bin/sh
            - -c
            - |
              [ -z "$TIDELOG_RACK" ] || exec tidelog "$@"
              echo "This pod has no label topology.kubernetes.io/zone. Enable the feature gate PodTopologyLabelsAdmission, then delete the pod." >&2
              exit 78
            - sh
          {{- end }}
          {{- if or .Values.zones.enabled .Values.config }}
          args:
            - start
            {{- /* JSON has 1000000 where a template prints 1e+06. */}}
            {{- range $key, $value := .Values.config }}
            - --set
            - {{ printf "%s=%s" $key (kindIs "string" $value | ternary $value (toJson $value)) | quote }}
            {{- end }}
          {{- end }}
          env:
            {{- if .Values.stateless }}
            - name: TIDELOG_STATELESS
              value: "true"
            {{- end }}
            {{- with .Values.store }}
            - name: TIDELOG_STORE
              value: {{ quote . }}
            {{- if contains "credentials=file" . }}
            - name: AWS_SHARED_CREDENTIALS_FILE
              value: /etc/tidelog/secrets/credentials
            {{- else if contains "credentials=google-file" . }}
            - name: GOOGLE_APPLICATION_CREDENTIALS
              value: /etc/tidelog/secrets/credentials
            {{- end }}
            {{- end }}
            {{- with .Values.rolledBack }}
            - name: TIDELOG_ROLLED_BACK
              value: {{ quote . }}
            {{- end }}
            # The pod's number.
            - name: TIDELOG_NODE_ID
              valueFrom:
                fieldRef: { apiVersion: v1, fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
            {{- if .Values.zones.enabled }}
            - name: TIDELOG_RACK
              valueFrom:
                fieldRef: { apiVersion: v1, fieldPath: "metadata.labels['topology.kubernetes.io/zone']" }
            {{- end }}
            - name: POD_NAME
              valueFrom:
                fieldRef: { apiVersion: v1, fieldPath: metadata.name }
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: { apiVersion: v1, fieldPath: metadata.namespace }
            # If your cluster has another domain, change it here and in the certificate.
            - name: SERVICE_DOMAIN
              value: $(POD_NAMESPACE).svc.{{ .Values.clusterDomain }}
            - name: TIDELOG_PEERS
              value: {{ join "," $peers }}
            # For the pods that TIDELOG_PEERS does not name.
            - name: TIDELOG_JOIN
              value: {{ join "," $join }}
            - name: KAFKA_LISTENERS
              value: SASL_SSL://:9092,FORWARDED://localhost:9094{{ if $external }},EXTERNAL://[::]:9095{{ end }}
            - name: KAFKA_LISTENER_SECURITY_PROTOCOL_MAP
              value: FORWARDED:SASL_SSL{{ if $external }},EXTERNAL:SASL_SSL{{ end }}
            # The full name, because the short one resolves only in this namespace. All pods advertise the second address, so any one
            # serves the whole cluster there.
            - name: KAFKA_ADVERTISED_LISTENERS
              value: SASL_SSL://$(POD_NAME).{{ $name }}-nodes.$(SERVICE_DOMAIN):9092,FORWARDED://localhost:9094
                {{- if $external }},EXTERNAL://{{ $external }}:{{ .Values.oneAddress.port }}{{ end }}
            - name: TIDELOG_CLUSTER_SECRET_FILE
              value: /etc/tidelog/secrets/cluster-secret
            - name: TIDELOG_FIRST_USER_FILE
              value: /etc/tidelog/secrets/first-user
            - name: TIDELOG_TLS_CERT
              value: /etc/tidelog/{{ if $tlsSecret }}tls/tls.crt{{ else }}secrets/node.pem{{ end }}
            - name: TIDELOG_TLS_KEY
              value: /etc/tidelog/{{ if $tlsSecret }}tls/tls.key{{ else }}secrets/node.key{{ end }}
            - name: TIDELOG_TLS_CA
              value: /etc/tidelog/{{ if $tlsSecret }}tls/ca.crt{{ else }}secrets/authority.pem{{ end }}
            - name: TIDELOG_HTTP_NAMES
              value: {{ $name }},{{ $name }}.$(POD_NAMESPACE),{{ $name }}.$(POD_NAMESPACE).svc,{{ $name }}.$(SERVICE_DOMAIN)
                {{- range compact (list $external (.Values.ingress).host) }},{{ . }}{{ end }}
            - name: TIDELOG_METRICS_PORT
              value: "9404"
            - name: TIDELOG_MACHINE
              valueFrom:
                fieldRef: { apiVersion: v1, fieldPath: spec.nodeName }
            - name: TIDELOG_STOP_WAIT_MS
              value: {{ mul $stopWait 1000 | quote }}
            {{- /* The values may replace these. Server-side apply refuses a variable that appears twice. */}}
            {{- $defaults := dict
              "TIDELOG_HOST" "::"
              "TIDELOG_PEER_SERVICE" (printf "%s-nodes.$(SERVICE_DOMAIN):9093" $name)
              "TIDELOG_DNS_WAIT_MS" "60000"
              "TIDELOG_ERASE_WITHIN_MS" "86400000"
              "TIDELOG_BROKERS" (printf "$(POD_NAME).%s-nodes.$(SERVICE_DOMAIN):9092" $name)
              "TIDELOG_CLIENT_USER_FILE" "$(TIDELOG_FIRST_USER_FILE)"
              "TIDELOG_CLIENT_TLS_CA" "$(TIDELOG_TLS_CA)" }}
            {{- range .Values.env }}
            {{- $_ := unset $defaults .name }}
            {{- end }}
            {{- range $variable, $value := $defaults }}
            - name: {{ $variable }}
              value: {{ quote $value }}
            {{- end }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: peers, containerPort: 9093 }
            - { name: forwarded, containerPort: 9094 }
            {{- if $external }}
            - { name: external, containerPort: 9095 }
            {{- end }}
            - { name: http, containerPort: 8080 }
            - { name: metrics, containerPort: 9404 }
          {{- if .Values.stateless }}
          # A node that starts waits for the other nodes and for the bucket.
          {{- else }}
          # A rollout continues with the next pod only when this node has all its replicas again. Copying a whole disk may take a day.
          {{- end }}
          startupProbe:
            httpGet: { path: /readyz{{ if not .Values.stateless }}/replicas{{ end }}, port: http, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 17280
          # The default timeout of a second would take a busy node from its clients.
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 5
          # This probe also succeeds during recovery.
          livenessProbe:
            httpGet: { path: /livez, port: http, scheme: HTTPS }
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 60
          # Cache sizes follow the memory limit.
          resources:
            {{- toYaml $resources | nindent 12 }}
          {{- include "tidelog.containerSecurity" . | nindent 10 }}
          # Without subPath, so that a renewed certificate reaches the running node.
          volumeMounts:
            - { name: data, mountPath: /var/lib/tidelog }
            - { name: secrets, mountPath: /etc/tidelog/secrets, readOnly: true }
            {{- if $tlsSecret }}
            - { name: tls, mountPath: /etc/tidelog/tls, readOnly: true }
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        {{- if .Values.stateless }}
        # A cache, which goes with the pod.
        - name: data
          emptyDir: {}
        {{- end }}
        - name: secrets
          secret: { secretName: {{ include "tidelog.secret" . | quote }} }
        {{- with $tlsSecret }}
        - name: tls
          secret: { secretName: {{ quote . }} }
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
