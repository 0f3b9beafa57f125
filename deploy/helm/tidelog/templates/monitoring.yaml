{{- $name := include "tidelog.name" . }}
{{- if (.Values.alerts).enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ quote $name }}
  labels: {{ merge dict (.Values.alerts.labels | default dict) (dict "app" $name) | toJson }}
spec: {{ .Files.Get "files/alerts.json" | trim }}
{{- end }}
{{- if (.Values.dashboard).enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels: {{ .Values.dashboard.labels | default (dict "grafana_dashboard" "1") | toJson }}
data:
  {{ $name }}.json: {{ .Files.Get "files/dashboard.json" | quote }}
{{- end }}
