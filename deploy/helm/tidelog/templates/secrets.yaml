{{- /*
These are hooks, and are rendered only when missing or due. Helm therefore never takes them for its own: no upgrade, rollback or
uninstall changes or deletes them.
*/}}
{{- define "tidelog.generatedSecret" }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ quote .name }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: {{ if .replaces }}before-hook-creation{{ else }}hook-failed{{ end }}
    tidelog/generated: {{ .from | default "once" | quote }}
data:
  {{- range $key, $value := .data }}
  {{ $key }}: {{ b64enc $value }}
  {{- end }}
{{- end }}

{{- $name := include "tidelog.name" . }}
{{- $namespace := .Release.Namespace }}
{{- if include "tidelog.generatesSecret" . }}
{{- if or (lookup "apps/v1" "StatefulSet" $namespace $name) (lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-0" $name)) }}
{{- fail (printf "the Secret %s is missing, but its cluster or the claim data-%s-0 exists, and a new password would not open it: create the Secret again with the former first-user and cluster-secret, which running pods have in /etc/tidelog/secrets, or install under another name" $name $name) }}
{{- end }}
{{- $data := dict "cluster-secret" (randAlphaNum 48) "first-user" (printf "admin:%s" (randAlphaNum 32)) }}
{{- include "tidelog.generatedSecret" (dict "name" $name "data" $data) }}
{{- end }}

{{- if include "tidelog.generatesTls" . }}
{{- $caName := printf "%s-generated-ca" $name }}
{{- $tlsName := include "tidelog.tlsSecret" . }}
{{- $oldCa := lookup "v1" "Secret" $namespace $caName }}
{{- $old := lookup "v1" "Secret" $namespace $tlsName }}
{{- range compact (list $oldCa $old) }}
{{- if not (dig "metadata" "annotations" "tidelog/generated" "" .) }}
{{- fail (printf "the chart did not generate the Secret %s, and leaves it alone: name your certificate's Secret in tls.secret" .metadata.name) }}
{{- end }}
{{- end }}
{{- $names := include "tidelog.certificateNames" . | fromYamlArray }}
{{- $from := toJson (list $names (.Values.tls.renewal | default 0)) | sha256sum }}
{{- $monthAgo := dateInZone "2006-01-02" (now | dateModify "-720h") "UTC" }}
{{- if or (ne $from (dig "metadata" "annotations" "tidelog/generated" "" $old)) (lt $old.metadata.creationTimestamp $monthAgo) }}
{{- $ca := "" }}
{{- if $oldCa }}
{{- $ca = buildCustomCert (get $oldCa.data "tls.crt") (get $oldCa.data "tls.key") }}
{{- else if $old }}
{{- fail (printf "the certificate is due, but the Secret %s is missing, and clients would not trust a new CA: restore it, or keep the certificate with tls.secret=%s" $caName $tlsName) }}
{{- else }}
{{- $ca = genCAWithKey (printf "%s CA" $name) 3650 (genPrivateKey "ecdsa") }}
{{- include "tidelog.generatedSecret" (dict "name" $caName "data" (dict "tls.crt" $ca.Cert "tls.key" $ca.Key)) }}
{{- end }}
{{- $new := genSignedCertWithKey $name nil $names 730 $ca (genPrivateKey "ecdsa") }}
{{- $data := dict "tls.crt" $new.Cert "tls.key" $new.Key "ca.crt" $ca.Cert }}
{{- include "tidelog.generatedSecret" (dict "name" $tlsName "data" $data "from" $from "replaces" $old) }}
{{- end }}
{{- end }}
