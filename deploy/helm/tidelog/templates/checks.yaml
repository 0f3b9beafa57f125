{{- /* Refuses values that the schema allows, but with which pods would not start, or would run with other settings than were meant. */}}
{{- $name := include "tidelog.name" . }}
{{- /* Kubernetes adds 11 characters to a StatefulSet's name for a label, which may have 63. */}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,50}[a-z0-9])?$" $name) }}
{{- fail (printf "%q cannot name the pods: set name to at most 52 lowercase letters, digits and hyphens, beginning with a letter" $name) }}
{{- end }}
{{- with .Values }}
{{- if not .image }}
{{- fail "set image: push the Dockerfile's image to your registry, and name it with its tag" }}
{{- end }}
{{- if eq (int .replicas) 2 }}
{{- fail "replicas must be 1, or 3 and more: two nodes have no majority when one is down" }}
{{- end }}
{{- if and .stateless (not .store) }}
{{- fail "stateless nodes need store, as in s3://BUCKET/PREFIX?region=REGION&credentials=file" }}
{{- end }}
{{- if and .store (ne .store "off") (not (regexMatch "^(s3|azure)://" .store)) }}
{{- fail "store must begin with s3:// or azure://, because the pods share no folder" }}
{{- end }}
{{- if and (include "tidelog.usesAzureIdentity" $) (not .serviceAccountName) }}
{{- fail "credentials=workload-identity needs serviceAccountName: a service account with the annotation azure.workload.identity/client-id" }}
{{- end }}
{{- if regexMatch "^s3://[^/?]*--x-s3([/?]|$)" .store }}
{{- fail "store names a directory bucket, but S3 Express One Zone is not supported" }}
{{- end }}
{{- if and .stateless .volume.storageClass }}
{{- fail "stateless nodes have no persistent volume: remove volume.storageClass" }}
{{- end }}
{{- if and (.backup).schedule (not .backup.claim) }}
{{- fail "backup.schedule needs backup.claim: a PersistentVolumeClaim for the sets" }}
{{- end }}
{{- if and (.backup).schedule .stateless }}
{{- fail "stateless nodes have no data to back up: remove backup.schedule, and run tidelog backup --store" }}
{{- end }}
{{- if and .tls.issuerRef .tls.secret }}
{{- fail "set either tls.issuerRef or tls.secret" }}
{{- end }}
{{- if and .tls.issuerRef (not .tls.issuerRef.name) }}
{{- fail "tls.issuerRef needs the issuer's name" }}
{{- end }}
{{- if and .zones.enabled .zones.checkVersion (semverCompare "<1.35.0-0" $.Capabilities.KubeVersion.Version) }}
{{- fail (printf "zones need Kubernetes 1.35, not %s, to tell a pod its zone: see zones.checkVersion in values.yaml" $.Capabilities.KubeVersion.Version) }}
{{- end }}
{{- if or (not (regexMatch "^[a-z0-9.-]*$" .oneAddress.host)) (regexMatch "^[0-9.]+$" .oneAddress.host) }}
{{- fail "oneAddress.host must be a DNS name in lowercase, without a port" }}
{{- end }}
{{- if and .oneAddress.http (eq (int .oneAddress.port) 8080) }}
{{- fail "oneAddress.port cannot be 8080 with oneAddress.http" }}
{{- end }}
{{- range list "app" "topology.kubernetes.io/zone" }}
{{- if hasKey $.Values.podLabels . }}
{{- fail (printf "podLabels cannot set %s, because the chart relies on it" .) }}
{{- end }}
{{- end }}
{{- range $key, $value := .config }}
{{- if or (has $key (list "listeners" "advertised.listeners" "listener.security.protocol.map" "node.id" "broker.id" "controller.quorum.voters" "tidelog.stop.wait.ms")) (and (eq $key "broker.rack") $.Values.zones.enabled) }}
{{- fail (printf "config cannot set %s, because the chart does" $key) }}
{{- end }}
{{- end }}
{{- include "tidelog.checkNumbers" .config }}
{{- /* Helm reads 004711 as 2505 and no as false, before a template sees them. */}}
{{- $nameKeys := list "name" "user" "topic" "group" "transactionalId" "clientId" "passwordFile" "passwordEnv" "tidelog.retention.share.groups" }}
{{- range $list, $entries := pick (.apply | default dict) "topics" "users" "acls" "quotas" }}
{{- range $index, $entry := $entries }}
{{- $configs := kindIs "map" $entry.configs | ternary $entry.configs dict }}
{{- include "tidelog.checkNumbers" $configs }}
{{- range $key, $value := merge dict $entry $configs }}
{{- range kindIs "slice" $value | ternary $value (list $value) }}
{{- if and (has $key $nameKeys) (not (kindIs "string" .)) }}
{{- fail (printf "apply.%s[%d].%s must be a string, but Helm reads it as %s: put it in quotes, or use --set-string" $list $index $key (toJson .)) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "tidelog.checkNumbers" }}
{{- range $key, $value := . }}
{{- if and (kindIs "float64" $value) (ge (float64 $value) 9007199254740992.0) }}
{{- fail (printf "put the value of %s in quotes, because Helm rounds such a large number" $key) }}
{{- end }}
{{- end }}
{{- end }}
