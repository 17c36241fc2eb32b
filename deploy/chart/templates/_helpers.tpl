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

{{/* Rejects invalid values with a message that explains the fix. */}}
{{- define "aerodb.check" -}}
{{- $name := "^([a-z0-9]([a-z0-9-]*[a-z0-9])?\\.)+[a-z0-9]([a-z0-9-]*[a-z0-9])?$" -}}
{{- if not (regexMatch $name (lower .Values.domain)) -}}
{{- fail (printf "invalid domain %q: expected the domain that resolves to the service, such as --set domain=db.example.com" .Values.domain) -}}
{{- end -}}
{{- if not (or .Values.httpsSecret (regexMatch "^[^@\\s]+@[^@\\s]+$" .Values.email)) -}}
{{- fail (printf "invalid email %q: expected a contact email address for Let's Encrypt, such as --set email=you@example.com" .Values.email) -}}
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
{{- if ne $size $.Values.storage.size -}}
{{- fail (printf "storage.size cannot be changed from %s: keep that value, and resize the volumes with `kubectl edit pvc`" $size) -}}
{{- end -}}
{{- end -}}
{{- end }}
