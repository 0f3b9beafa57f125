{{- /* Refuses a change that the cluster, as it is now, would not survive. jobs.yaml has the checks that must ask the nodes. */}}
{{- $name := include "tidelog.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $replicas := int .Values.replicas }}
{{- $live := lookup "apps/v1" "StatefulSet" $namespace $name }}
{{- $running := dig "spec" "replicas" 0 $live | int }}

{{- if not (.Values.allow).scaleDownWithoutDrain }}
{{- $override := "allow.scaleDownWithoutDrain=true skips this check, and can make records unreadable" }}
{{- if lt $replicas (min $running 3) }}
{{- fail (printf "replicas cannot go from %d to %d, because a cluster needs its first three pods: keep replicas at 3 or more. For one node, install a second release and copy the topics with a link. %s" $running $replicas $override) }}
{{- end }}
{{- $claim := printf "data-%s-%d" $name $replicas }}
{{- if and (eq $running 0) (lookup "v1" "PersistentVolumeClaim" $namespace $claim) }}
{{- fail (printf "the claim %s belongs to a node that replicas=%d leaves out: start with a pod for each claim, and then scale down. Delete a claim only if you have drained and removed its node. %s" $claim $replicas $override) }}
{{- end }}
{{- end }}

{{- $restartsPods := ne (include "tidelog.podChecksum" .) (dig "metadata" "annotations" "tidelog/pod-checksum" "" $live) }}
{{- if and $restartsPods (not (.Values.allow).upgradeWithPodDown) }}
{{- /* A rollout begins with the last pod, and waits only for those that it has replaced. So it may repair the last pod. */}}
{{- $down := "" }}
{{- range until (min $running $replicas | int) }}
{{- $podName := printf "%s-%d" $name . }}
{{- $pod := lookup "v1" "Pod" $namespace $podName }}
{{- $isReady := false }}
{{- range dig "status" "conditions" list $pod }}
{{- $isReady = or $isReady (and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp)) }}
{{- end }}
{{- if not $isReady }}
{{- $down = $podName }}
{{- else if $down }}
{{- fail (printf "the pod %s is not ready, and this upgrade would stop a second pod: upgrade when it is ready. If it needs this upgrade to start, set allow.upgradeWithPodDown=true, and right afterwards run: kubectl -n %s delete pod %s" $down $namespace $down) }}
{{- end }}
{{- end }}
{{- end }}
