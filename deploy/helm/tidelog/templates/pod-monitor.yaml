{{- if .Values.podMonitor.enabled -}}
{{- $name := include "tidelog.name" . -}}
{{- $login := .Values.podMonitor.secret | default (printf "%s-metrics" $name) | quote -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ quote $name }}
  labels:
    {{- merge (dict) .Values.podMonitor.labels (dict "app" $name) | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{ include "tidelog.labels" . }}
  podMetricsEndpoints:
    - port: metrics
      scheme: https
      tlsConfig:
        # Prometheus connects to a pod's IP address, which the certificate does not contain.
        serverName: {{ quote $name }}
        ca:
          {{- with include "tidelog.tlsSecret" . }}
          secret: { name: {{ quote . }}, key: ca.crt }
          {{- else }}
          secret: { name: {{ include "tidelog.secret" . | quote }}, key: authority.pem }
          {{- end }}
      basicAuth:
        username: { name: {{ $login }}, key: username }
        password: { name: {{ $login }}, key: password }
      relabelings:
        # The alerts and the dashboard expect this job name.
        - { action: replace, targetLabel: job, replacement: tidelog }
        # A pod keeps its name when it is replaced, but not its address.
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
