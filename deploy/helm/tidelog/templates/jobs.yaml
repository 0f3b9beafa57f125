{{- /* A pod that runs a command as the first user. Its label keeps it out of the Services and the disruption budget. */}}
{{- define "tidelog.commandPod" -}}
{{- $job := . }}
{{- $volumes := .volumes | default dict }}
{{- $mayBeFirst := .mayBeFirst | default false }}
{{- with .root }}
{{- $name := include "tidelog.name" . }}
{{- $tlsSecret := include "tidelog.tlsSecret" . }}
    metadata:
      labels: {{ merge (dict "app" (printf "%s-%s" $name $job.name)) ((.Values.jobs).podLabels | default dict) | toJson }}
      annotations: {{ (.Values.jobs).podAnnotations | default dict | toJson }}
    spec:
      {{- include "tidelog.podFields" (dict "Values" (omit .Values (ternary "serviceAccountName" "" $mayBeFirst))) }}
      {{- with (.Values.affinity).nodeAffinity }}
      affinity: { nodeAffinity: {{ toJson . }} }
      {{- end }}
      restartPolicy: Never
      activeDeadlineSeconds: 900
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- include "tidelog.podSecurity" . | nindent 6 }}
      containers:
        - name: tidelog
          image: {{ quote .Values.image }}
          command: {{ toJson $job.command }}
          env:
            - { name: TIDELOG_BROKERS, value: "{{ $name }}.{{ include "tidelog.domain" . }}:9092" }
            - { name: TIDELOG_CLIENT_USER_FILE, value: /etc/tidelog/secrets/first-user }
            - { name: TIDELOG_CLIENT_TLS_CA, value: /etc/tidelog/tls/ca.crt }
          resources: {{ (.Values.jobs).resources | default (fromYaml "{ requests: { cpu: 50m, memory: 256Mi }, limits: { memory: 256Mi } }") | toJson }}
          {{- include "tidelog.containerSecurity" . | nindent 10 }}
          volumeMounts:
            {{- range concat (list "secrets" "tls") (keys $volumes | sortAlpha) }}
            - { name: {{ . }}, mountPath: /etc/tidelog/{{ . }}, readOnly: true }
            {{- end }}
      volumes:
        - name: secrets
          secret:
            secretName: {{ include "tidelog.secret" . | quote }}
            items: [{ key: first-user, path: first-user }]
            optional: {{ $mayBeFirst }}
        - name: tls
          secret:
            secretName: {{ $tlsSecret | default (include "tidelog.secret" .) | quote }}
            items: [{ key: {{ if $tlsSecret }}ca.crt{{ else }}authority.pem{{ end }}, path: ca.crt }]
            optional: {{ $mayBeFirst }}
        {{- range $volume, $source := $volumes }}
        - {{ set $source "name" $volume | toJson }}
        {{- end }}
{{- end }}
{{- end }}

{{- define "tidelog.job" }}
{{- $name := printf "%s-%s" (include "tidelog.name" .root) .name }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  annotations:
    helm.sh/hook: {{ .hook }}
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
spec:
  backoffLimit: {{ .retries }}
  # Helm leaves hooks behind at an uninstall.
  ttlSecondsAfterFinished: 3600
  template:
    {{- include "tidelog.commandPod" . }}
{{- end }}

{{- $name := include "tidelog.name" . }}
{{- $isBlind := not (include "tidelog.seesCluster" .) }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 | int }}
{{- if and (or $isBlind (gt $running (int .Values.replicas))) (not (.Values.allow).scaleDownWithoutDrain) }}
{{- /* Argo CD runs this before every sync, also the first, when the Secrets and the service account may not exist. */}}
{{- $command := list "node" "--input-type=module" "--eval" (.Files.Get "files/scale-check.mjs") $name (include "tidelog.domain" .) (toString .Values.replicas) }}
{{- include "tidelog.job" (dict "root" . "name" "scaling" "hook" "pre-upgrade" "retries" 0 "command" $command "mayBeFirst" $isBlind) }}
{{- end }}

{{- $apply := .Values.apply | default dict }}
{{- $file := pick $apply "topics" "users" "acls" "quotas" }}
{{- if values $file | compact }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-apply
data:
  apply.yaml: |
    {{- toYaml $file | nindent 4 }}
{{- $command := list "tidelog" "apply" "/etc/tidelog/apply/apply.yaml" "--wait=10m" }}
{{- with $apply.allow }}
{{- $command = append $command (printf "--allow=%s" (join "," .)) }}
{{- end }}
{{- $volumes := dict "apply" (dict "configMap" (dict "name" (printf "%s-apply" $name))) }}
{{- with $apply.secret }}
{{- $_ := set $volumes "users" (dict "secret" (dict "secretName" .)) }}
{{- end }}
{{- /* A rollout may stop the node that it talks to. */}}
{{- include "tidelog.job" (dict "root" . "name" "apply" "hook" "post-install,post-upgrade" "retries" 1 "command" $command "volumes" $volumes) }}
{{- end }}

{{- if not $isBlind }}
{{- /* A pod, because `helm test --logs` cannot read a Job. */}}
{{- $command := list "/bin/sh" "-ec" (.Files.Get "files/test.sh") }}
{{- $pod := include "tidelog.commandPod" (dict "root" . "name" "test" "command" $command) | fromYaml }}
---
{{ merge $pod (dict "apiVersion" "v1" "kind" "Pod" "metadata" (dict "name" (printf "%s-test" $name) "annotations" (dict "helm.sh/hook" "test"))) | toYaml }}
{{- end }}
