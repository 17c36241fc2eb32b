{{- /*
Generated on installation. `helm upgrade` reuses these secrets, and `helm uninstall` keeps them, as it
does the volumes.
*/ -}}
{{- $name := include "aerodb.name" . }}
{{- $again := "secret %s not found: restore it, or specify another with %s (for a dry run, use `--dry-run=server`)" }}
{{- if not .Values.serviceKeySecret }}
{{- $secret := include "aerodb.serviceKeySecret" . }}
{{- $found := lookup "v1" "Secret" .Release.Namespace $secret }}
{{- if and .Release.IsUpgrade (not $found) }}
{{- fail (printf $again $secret "serviceKeySecret") }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $secret }}
  labels: {{- include "aerodb.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
data:
  {{- if $found }}
  {{- $found.data | toYaml | nindent 2 }}
  {{- else }}
  service-key: {{ randAlphaNum 48 | b64enc }}
  {{- end }}
{{- end }}
{{- if not .Values.certificatesSecret }}
{{- $secret := include "aerodb.certificatesSecret" . }}
{{- $found := lookup "v1" "Secret" .Release.Namespace $secret }}
{{- if and .Release.IsUpgrade (not $found) }}
{{- fail (printf $again $secret "certificatesSecret") }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $secret }}
  labels: {{- include "aerodb.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
data:
  {{- if $found }}
  {{- $found.data | toYaml | nindent 2 }}
  {{- else }}
  {{- /* A dedicated CA, which nodes recognize by its name. Its private key is discarded. */}}
  {{- $ca := genCA (printf "AeroDB CA %s" (randAlphaNum 8 | lower)) 3650 }}
  ca.crt: {{ $ca.Cert | b64enc }}
  {{- range $i := until 3 }}
  {{- $host := printf "%s-%d.%s-nodes" $name $i $name }}
  {{- $made := genSignedCert $host nil (list $host (printf "%s.%s.svc" $host $.Release.Namespace)) 3650 $ca }}
  node-{{ $i }}.crt: {{ $made.Cert | b64enc }}
  node-{{ $i }}.key: {{ $made.Key | b64enc }}
  {{- end }}
  {{- end }}
{{- end }}
