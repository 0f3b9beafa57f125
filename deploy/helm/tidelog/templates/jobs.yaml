{{- /*
A pod that runs a command as the first user. Its label keeps it out of the Services and the disruption budget.
Before an upgrade, and before Argo CD's first sync, the Secrets and the service account of the new values may not exist yet.
*/}}
{{- define "tidelog.commandPod" -}}
{{- $job := . }}
{{- $volumes := .volumes | default dict }}
{{- $memory := .memory | default "256Mi" }}
{{- $isEarly := eq (.hook | default "") "pre-upgrade" }}
{{- with .root }}
{{- $name := include "tidelog.name" . }}
{{- $tlsSecret := include "tidelog.tlsSecret" . }}
{{- $account := .Values.serviceAccountName }}
{{- if $isEarly }}
{{- $account = lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "template" "spec" "serviceAccountName" "" }}
{{- end }}
    metadata:
      labels: {{ merge (dict "app" (printf "%s-%s" $name $job.name)) ((.Values.jobs).podLabels | default dict) | toJson }}
      annotations: {{ (.Values.jobs).podAnnotations | default dict | toJson }}
    spec:
      {{- include "tidelog.podFields" (dict "Values" (set (omit .Values "") "serviceAccountName" $account)) }}
      {{- with (.Values.affinity).nodeAffinity }}
      affinity: { nodeAffinity: {{ toJson . }} }
      {{- end }}
      restartPolicy: Never
      activeDeadlineSeconds: {{ $job.seconds | default 900 }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- include "tidelog.podSecurity" . | nindent 6 }}
        {{- if and $job.claim (include "tidelog.hasFixedUser" .) }}
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        {{- end }}
      containers:
        - name: tidelog
          image: {{ $job.image | default .Values.image | quote }}
          command: {{ toJson $job.command }}
          env:
            - { name: TIDELOG_BROKERS, value: "{{ $name }}.{{ include "tidelog.domain" . }}:9092" }
            - { name: TIDELOG_CLIENT_USER_FILE, value: /etc/tidelog/secrets/first-user }
            - { name: TIDELOG_CLIENT_TLS_CA, value: /etc/tidelog/tls/ca.crt }
          resources: {{ (.Values.jobs).resources | default (dict "requests" (dict "cpu" "50m" "memory" $memory) "limits" (dict "memory" $memory)) | toJson }}
          {{- include "tidelog.containerSecurity" . | nindent 10 }}
          volumeMounts:
            {{- range concat (list "secrets" "tls") (keys $volumes | sortAlpha) }}
            - { name: {{ . }}, mountPath: /etc/tidelog/{{ . }}, readOnly: true }
            {{- end }}
            {{- if $job.claim }}
            - { name: backups, mountPath: /backups }
            {{- end }}
      volumes:
        {{- with $job.claim }}
        - { name: backups, persistentVolumeClaim: { claimName: {{ quote . }} } }
        {{- end }}
        - name: secrets
          secret:
            secretName: {{ include "tidelog.secret" . | quote }}
            items: [{ key: first-user, path: first-user }]
            optional: {{ $isEarly }}
        - name: tls
          secret:
            secretName: {{ $tlsSecret | default (include "tidelog.secret" .) | quote }}
            items: [{ key: {{ if $tlsSecret }}ca.crt{{ else }}authority.pem{{ end }}, path: ca.crt }]
            optional: {{ $isEarly }}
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
    {{- if (.root.Values.jobs).printLogs }}
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
    {{- end }}
spec:
  backoffLimit: {{ .retries }}
  # Helm leaves hooks behind at an uninstall.
  ttlSecondsAfterFinished: 3600
  template:
    {{- include "tidelog.commandPod" . }}
{{- end }}

{{- $name := include "tidelog.name" . }}
{{- $isBlind := not (include "tidelog.seesCluster" .) }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $running := dig "spec" "replicas" 0 $live | int }}
{{- if and (or $isBlind (gt $running (int .Values.replicas))) (not (.Values.allow).scaleDownWithoutDrain) }}
{{- $command := list "node" "--input-type=module" "--eval" (.Files.Get "files/scale-check.mjs") $name (include "tidelog.domain" .) (toString .Values.replicas) }}
{{- include "tidelog.job" (dict "root" . "name" "scaling" "hook" "pre-upgrade" "retries" 0 "command" $command) }}
{{- end }}

{{- $liveImage := dig "spec" "template" "spec" "containers" (list dict) $live | first | dig "image" "" }}
{{- if and (gt (int .Values.replicas) 1) (or $isBlind (and (gt $running 0) (ne $liveImage .Values.image))) }}
{{- $command := list "node" "--input-type=module" "--eval" (.Files.Get "files/release-check.mjs") $name .Release.Namespace }}
{{- /* An image that runs already, because Helm would wait for a missing one until its timeout. */}}
{{- $first := lookup "v1" "Pod" .Release.Namespace (printf "%s-0" $name) }}
{{- $image := "" }}
{{- if eq (dig "status" "phase" "" $first) "Running" }}
{{- $image = (first $first.spec.containers).image }}
{{- end }}
{{- include "tidelog.job" (dict "root" . "name" "release" "hook" "pre-upgrade" "retries" 0 "command" $command "image" $image) }}
{{- end }}

{{- $apply := .Values.apply | default dict }}
{{- $file := pick $apply "topics" "users" "acls" "quotas" }}
{{- if values $file | compact }}
{{- $command := list "tidelog" "apply" "/etc/tidelog/apply/apply.yaml" }}
{{- with $apply.allow }}
{{- $command = append $command (printf "--allow=%s" (join "," .)) }}
{{- end }}
{{- $check := concat (list "/bin/sh" "-c" (.Files.Get "files/apply-check.sh") "sh") $command }}
{{- /* A rollout may stop the node that the second Job talks to, so that one has a retry. */}}
{{- range list
  (dict "name" "apply-check" "hook" "pre-upgrade" "retries" 0 "command" $check)
  (dict "name" "apply" "hook" "post-install,post-upgrade" "retries" 1 "command" (append $command "--wait=10m")) }}
{{- $isEarly := eq .hook "pre-upgrade" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-{{ .name }}
  {{- if $isEarly }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  {{- end }}
data:
  apply.yaml: |
    {{- toYaml $file | nindent 4 }}
{{- $volumes := dict "apply" (dict "configMap" (dict "name" (printf "%s-%s" $name .name))) }}
{{- with $apply.secret }}
{{- $_ := set $volumes "users" (dict "secret" (dict "secretName" . "optional" $isEarly)) }}
{{- end }}
{{- include "tidelog.job" (set (set . "root" $) "volumes" $volumes) }}
{{- end }}
{{- end }}

{{- if (.Values.backup).schedule }}
{{- $command := list "tidelog" "backup" "/backups" "--all-nodes" (printf "--keep=%d" (.Values.backup.keep | default 24 | int)) }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- /* The name of a CronJob may have 52 characters. */}}
  name: {{ trunc 45 $name | trimSuffix "-" }}-backup
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # Each retry without a node would add an incomplete set. The next run resumes one that has passed its deadline.
      backoffLimit: 0
      template:
        {{- include "tidelog.commandPod" (dict "root" . "name" "backup" "command" $command "claim" .Values.backup.claim "seconds" 86400 "memory" "512Mi") | indent 4 }}
{{- end }}

{{- if not $isBlind }}
{{- /* A pod, because `helm test --logs` cannot read a Job. */}}
{{- $command := list "/bin/sh" "-ec" (.Files.Get "files/test.sh") }}
{{- $pod := include "tidelog.commandPod" (dict "root" . "name" "test" "command" $command) | fromYaml }}
---
{{ merge $pod (dict "apiVersion" "v1" "kind" "Pod" "metadata" (dict "name" (printf "%s-test" $name) "annotations" (dict "helm.sh/hook" "test"))) | toYaml }}
{{- end }}
