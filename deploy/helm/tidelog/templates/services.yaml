{{- $name := include "tidelog.name" . -}}
{{- $labels := include "tidelog.labels" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $name }}
  labels: {{ $labels }}
  {{- with (.Values.ingress).serviceAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  selector: {{ $labels }}
  ports:
    - { name: kafka, port: 9092 }
    # Only for kubectl port-forward: the pods listen for it on loopback.
    - { name: forwarded, port: 9094 }
    # A console login holds at every pod, so this port needs no session affinity.
    - { name: http, port: 8080 }
---
# Gives each pod a DNS name. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{ $labels }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
    - { name: kafka, port: 9092 }
    - { name: peers, port: 9093 }
{{- with .Values.oneAddress }}
{{- if .host }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-external
  labels: {{ $labels }}
  {{- with .annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .type }}
  {{- with .loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{ $labels }}
  ports:
    - { name: kafka, port: {{ .port }}, targetPort: external }
    {{- if .http }}
    - { name: http, port: 8080 }
    {{- end }}
{{- end }}
{{- end }}
