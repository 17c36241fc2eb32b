{{- $name := include "aerodb.name" . }}
{{- /* Defaults are repeated because `helm upgrade --reuse-values` omits new values. */}}
{{- $monitoring := .Values.monitoring | default dict }}
{{- if $monitoring.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels: {{- include "aerodb.labels" . | nindent 4 }}
    {{- with $monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {{- include "aerodb.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: https
      scheme: https
      interval: 15s
      # Prometheus connects to a pod's IP address, and verifies the domain's certificate.
      {{- $tls := merge (dict) ($monitoring.tlsConfig | default dict) (dict "serverName" .Values.domain) }}
      tlsConfig: {{- toYaml $tls | nindent 8 }}
      relabelings:
        - targetLabel: job
          replacement: {{ $monitoring.job | default "aerodb" | quote }}
        # Unlike its IP address, a pod's name survives a restart.
        - targetLabel: instance
          sourceLabels: [__meta_kubernetes_pod_name]
{{- end }}
{{- if $monitoring.grafanaDashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-grafana-dashboard
  labels: {{- include "aerodb.labels" . | nindent 4 }}
    grafana_dashboard: "1"
data:
  aerodb.json: |
    {{- .Files.Get "files/grafana-dashboard.json" | trim | nindent 4 }}
{{- end }}
