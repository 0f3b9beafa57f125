{{- if .Values.link.enabled -}}
{{- $name := printf "%s-link" (include "tidelog.name" .) -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: { app: {{ $name }} }
spec:
  # A second pod is safe, as during a rollout, but fetches everything again.
  replicas: 1
  selector:
    matchLabels: { app: {{ $name }} }
  template:
    metadata:
      labels: { app: {{ $name }} }
    spec:
      {{- include "tidelog.podFields" . }}
      enableServiceLinks: false
      {{- include "tidelog.podSecurity" . | nindent 6 }}
      containers:
        # It has no probes: the brokers report a link that has stopped copying.
        - name: link
          image: {{ quote .Values.image }}
          args:
            - link
            - copy
            - --from-config=/etc/tidelog/link/source.properties
            - --client-config=/etc/tidelog/link/target.properties
            - {{ printf "--topics=%s" .Values.link.topics | quote }}
          resources:
            {{- toYaml .Values.link.resources | nindent 12 }}
          {{- include "tidelog.containerSecurity" . | nindent 10 }}
          volumeMounts:
            - { name: clusters, mountPath: /etc/tidelog/link, readOnly: true }
      volumes:
        - name: clusters
          secret: { secretName: {{ .Values.link.secret | default $name | quote }} }
{{- end }}
