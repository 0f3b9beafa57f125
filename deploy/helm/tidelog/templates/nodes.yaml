{{- $name := include "tidelog.name" . -}}
{{- $labels := include "tidelog.labels" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  labels: {{ $labels }}
  {{- if include "tidelog.seesCluster" . }}
  annotations:
    # Tells the next upgrade whether it restarts pods.
    tidelog/pod-checksum: {{ include "tidelog.podChecksum" . | quote }}
  {{- end }}
spec:
  serviceName: {{ $name }}-nodes
  # At least the pods of TIDELOG_PEERS. Drain a node before you lower this.
  replicas: {{ .Values.replicas }}
  # The first start needs all nodes at once, so the pods start in parallel.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ $labels }}
  template:
    {{- include "tidelog.pod" . }}
  {{- if not .Values.stateless }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        volumeMode: Filesystem
        {{- with .Values.volume.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ .Values.volume.size | default "100Gi" }} }
  {{- end }}
