{{- $name := include "aerodb.name" . }}
# For clients. A node that is not ready gets no requests.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "aerodb.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- with include "aerodb.trafficPolicy" . }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  selector: {{- include "aerodb.selector" . | nindent 4 }}
  ports:
    - name: https
      port: 443
      targetPort: https
    {{- if .Values.service.postgres }}
    - name: postgres
      port: 5432
      targetPort: postgres
    {{- end }}
    {{- if not .Values.httpsSecret }}
    # For ACME HTTP-01 challenges.
    - name: http
      port: 80
      targetPort: http
    {{- end }}
---
# For peer discovery, which must work before the nodes are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "aerodb.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "aerodb.selector" . | nindent 4 }}
  ports:
    - name: peers
      port: 7500
      targetPort: peers
---
# Voluntary disruptions evict one node at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "aerodb.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "aerodb.selector" . | nindent 6 }}
