{{- if (.Values.ingress).host }}
{{- $name := include "tidelog.name" . }}
{{- with .Values.ingress }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ quote $name }}
  labels: {{ include "tidelog.labels" $ }}
  annotations: {{ merge dict (.annotations | default dict) (dict "nginx.ingress.kubernetes.io/backend-protocol" "HTTPS") | toJson }}
spec:
  {{- with .className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  # Always with TLS, because the console takes passwords.
  tls:
    - hosts: [{{ quote .host }}]
      {{- with .tlsSecret }}
      secretName: {{ quote . }}
      {{- end }}
  rules:
    - host: {{ quote .host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: { name: {{ quote $name }}, port: { name: http } }
{{- end }}
{{- end }}
