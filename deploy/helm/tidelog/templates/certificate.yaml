{{- if .Values.tls.issuerRef -}}
{{- $name := include "tidelog.name" . -}}
{{- $domain := printf "%s.svc.%s" .Release.Namespace .Values.clusterDomain -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ quote $name }}
  labels: {{ include "tidelog.labels" . }}
spec:
  secretName: {{ include "tidelog.tlsSecret" . }}
  issuerRef: {{ toJson .Values.tls.issuerRef }}
  # The short name, because a common name has at most 64 bytes.
  commonName: {{ quote $name }}
  # The nodes are each other's clients.
  usages: [digital signature, key encipherment, server auth, client auth]
  dnsNames:
    - {{ quote $name }}
    - {{ $name }}.{{ .Release.Namespace }}
    - {{ $name }}.{{ .Release.Namespace }}.svc
    - {{ $name }}.{{ $domain }}
    - localhost
    {{- range until 3 }}
    - {{ $name }}-{{ . }}.{{ $name }}-nodes
    {{- end }}
    # A new pod needs no new certificate.
    - "*.{{ $name }}-nodes.{{ $domain }}"
    {{- with .Values.oneAddress.host }}
    - {{ quote . }}
    {{- end }}
{{- end }}
