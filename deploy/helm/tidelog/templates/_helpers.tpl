{{- define "tidelog.name" -}}
{{ .Values.name | default .Release.Name }}
{{- end }}

{{/* Selectors cannot change, so this has no version. */}}
{{- define "tidelog.labels" -}}
{ app: {{ include "tidelog.name" . | quote }} }
{{- end }}

{{- define "tidelog.secret" -}}
{{ .Values.secret | default (include "tidelog.name" .) }}
{{- end }}

{{/* The Secret with tls.crt, tls.key and ca.crt. Empty if the certificate is in the main Secret. */}}
{{- define "tidelog.tlsSecret" -}}
{{ if .Values.tls.issuerRef }}{{ include "tidelog.name" . }}-tls{{ else }}{{ .Values.tls.secret }}{{ end }}
{{- end }}

{{/* Not empty unless the platform assigns user and group IDs. */}}
{{- define "tidelog.hasFixedUser" -}}
{{- $openShift := toString .Values.openShift }}
{{- if or (eq $openShift "false") (and (eq $openShift "auto") (not (.Capabilities.APIVersions.Has "security.openshift.io/v1"))) }}true{{ end }}
{{- end }}

{{- define "tidelog.containerSecurity" -}}
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: { drop: [ALL] }
{{- end }}

{{/* The fields of a pod that come straight from the values. Each begins on a new line. */}}
{{- define "tidelog.podFields" -}}
{{- range $field, $value := pick .Values "imagePullSecrets" "serviceAccountName" "priorityClassName" "nodeSelector" "tolerations" }}
{{- if $value }}
{{- dict $field $value | toYaml | nindent 6 }}
{{- end }}
{{- end }}
{{- end }}
