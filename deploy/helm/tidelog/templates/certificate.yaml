{{- if .Values.tls.issuerRef -}}
{{- $name := include "tidelog.name" . -}}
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
    {{- include "tidelog.certificateNames" . | nindent 4 }}
{{- end }}
