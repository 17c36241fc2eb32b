{{/* The base name of all resources: the release name, including the product name. */}}
{{- define "aerodb.name" -}}
{{- $name := ternary .Release.Name (printf "%s-aerodb" .Release.Name) (contains "aerodb" .Release.Name) -}}
{{- $name | trunc 40 | trimSuffix "-" -}}
{{- end }}

{{/* Selector labels, which are immutable in a StatefulSet. */}}
{{- define "aerodb.selector" -}}
app.kubernetes.io/name: aerodb
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "aerodb.labels" -}}
{{ include "aerodb.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "aerodb.serviceKeySecret" -}}
{{ .Values.serviceKeySecret | default (printf "%s-service-key" (include "aerodb.name" .)) }}
{{- end }}

{{- define "aerodb.certificatesSecret" -}}
{{ .Values.certificatesSecret | default (printf "%s-certificates" (include "aerodb.name" .)) }}
{{- end }}

{{/*
The client service's externalTrafficPolicy; empty for ClusterIP, which cannot have one. An existing
service keeps its policy by default, because Local drops traffic to machines without a pod.
*/}}
{{- define "aerodb.trafficPolicy" -}}
{{- if ne .Values.service.type "ClusterIP" -}}
{{- $service := lookup "v1" "Service" .Release.Namespace (include "aerodb.name" .) -}}
{{- coalesce .Values.service.externalTrafficPolicy (dig "spec" "externalTrafficPolicy" "" $service) "Local" -}}
{{- end -}}
{{- end }}

{{/* A Kubernetes quantity in bytes. The API server normalizes quantities: 1.5Ti to 1536Gi. */}}
{{- define "aerodb.bytes" -}}
{{- $decimal := dict "m" 1e-3 "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 -}}
{{- $binary := dict "Ki" 0x400 "Mi" 0x100000 "Gi" 0x40000000 "Ti" 0x10000000000 "Pi" 0x4000000000000 -}}
{{- $number := regexFind "^[0-9.]+" . -}}
{{- mulf $number (get (merge $decimal $binary) (trimPrefix $number .)) | ceil | int64 -}}
{{- end }}

{{/* Rejects invalid values with a message that explains the fix. */}}
{{- define "aerodb.check" -}}
{{- $name := "^([a-z0-9]([a-z0-9-]*[a-z0-9])?\\.)+[a-z0-9]([a-z0-9-]*[a-z0-9])?$" -}}
{{- if not (regexMatch $name (lower .Values.domain)) -}}
{{- fail (printf "invalid domain %q: expected the domain that resolves to the service, such as --set domain=db.example.com" .Values.domain) -}}
{{- end -}}
{{- if not (or .Values.httpsSecret (empty .Values.email) (regexMatch "^[^@\\s]+@[^@\\s]+$" .Values.email)) -}}
{{- fail (printf "invalid email %q: expected a contact email address, such as --set email=you@example.com, or an empty string" .Values.email) -}}
{{- end -}}
{{- if and .Values.service.externalTrafficPolicy (eq .Values.service.type "ClusterIP") -}}
{{- fail "service.externalTrafficPolicy requires service.type LoadBalancer or NodePort: remove it, or change the type" -}}
{{- end -}}
{{- if and .Values.machines (ne (len (uniq .Values.machines)) 3) -}}
{{- fail (printf "machines has %d different names: expected three from `kubectl get nodes`, or an empty list" (len (uniq .Values.machines))) -}}
{{- end -}}
{{- range .Values.machines -}}
{{- if not (regexMatch "^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$" .) -}}
{{- fail (printf "invalid Kubernetes node name %q in machines: list the names with `kubectl get nodes`" .) -}}
{{- end -}}
{{- end -}}
{{- /* Kubernetes rejects this with an obscure error; the volumes themselves can be resized. */ -}}
{{- range (dig "spec" "volumeClaimTemplates" list (lookup "apps/v1" "StatefulSet" .Release.Namespace (include "aerodb.name" .))) -}}
{{- $size := .spec.resources.requests.storage -}}
{{- if ne (include "aerodb.bytes" $size) (include "aerodb.bytes" $.Values.storage.size) -}}
{{- fail (printf "storage.size cannot be changed from %s: keep that value, and resize the volumes with `kubectl edit pvc`" $size) -}}
{{- end -}}
{{- end -}}
{{- end }}
