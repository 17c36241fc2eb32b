{{- include "aerodb.check" . }}
{{- $name := include "aerodb.name" . }}
{{- $deregistration := 0 }}
{{- if eq (include "aerodb.trafficPolicy" .) "Local" }}
{{- /* The default is repeated because `helm upgrade --reuse-values` omits new values. */}}
{{- $deregistration = dig "deregistrationSeconds" 30 .Values.service | int }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "aerodb.labels" . | nindent 4 }}
spec:
  # The initial members. See docs/operations/nodes.md to add more.
  replicas: 3
  serviceName: {{ $name }}-nodes
  # Bootstrapping needs all nodes, so pods must not wait for each other to be ready.
  podManagementPolicy: Parallel
  # Allows for a leader election and catch-up between restarts in a rolling upgrade.
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "aerodb.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "aerodb.selector" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # More than the preStop hook, drain_wait_ms and twice drain_ms_max together.
      terminationGracePeriodSeconds: {{ add 60 $deregistration }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- with .Values.machines }}
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            # One of these; a term takes one name.
            nodeSelectorTerms:
              {{- range . }}
              - matchFields:
                  - { key: metadata.name, operator: In, values: [{{ . | quote }}] }
              {{- end }}
        {{- end }}
        podAntiAffinity:
          {{- if .Values.spread }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "aerodb.selector" . | nindent 18 }}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {{- include "aerodb.selector" . | nindent 20 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
        # Bind to ports 80 and 443 without root privileges.
        sysctls:
          - name: net.ipv4.ip_unprivileged_port_start
            value: "0"
      containers:
        - name: aerodb
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [server]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # Each node finds its ID in this list by its certificate.
            - name: AERODB_PEERS
              value: {{ range $i := until 3 }}{{ if $i }},{{ end }}{{ $name }}-{{ $i }}.{{ $name }}-nodes{{ end }}
            - name: AERODB_CERT_DIR
              value: /aerodb/certs/$(POD_NAME)
            - name: AERODB_SERVICE_KEY_FILE
              value: /aerodb/key/service-key
            {{- with .Values.vaultKeySecret }}
            - name: AERODB_VAULT_KEY
              valueFrom:
                secretKeyRef: { name: {{ . | quote }}, key: vault-key }
            {{- end }}
            - name: AERODB_DATA_DIR
              value: /var/lib/aerodb
            - name: AERODB_HTTP_ADDR
              value: 0.0.0.0:443
            - name: AERODB_PEER_ADDR
              value: 0.0.0.0:7500
            {{- if .Values.service.postgres }}
            - name: AERODB_POSTGRES_ADDR
              value: 0.0.0.0:5432
            {{- end }}
            # How long the service may keep routing requests to a terminating node.
            - name: AERODB_DRAIN_WAIT_MS
              value: "5000"
            {{- if .Values.httpsSecret }}
            - name: AERODB_HTTPS_CERT
              value: /aerodb/https/tls.crt
            - name: AERODB_HTTPS_KEY
              value: /aerodb/https/tls.key
            {{- else }}
            - name: AERODB_HTTPS_DOMAIN
              value: {{ .Values.domain }}
            {{- with .Values.email }}
            - name: AERODB_HTTPS_EMAIL
              value: {{ . | quote }}
            {{- end }}
            {{- end }}
            # For commands: kubectl exec {{ $name }}-0 -- aerodb cluster status
            - name: AERODB_URL
              {{- if .Values.httpsSecret }}
              value: https://{{ .Values.domain }}
              {{- else }}
              value: https://$(POD_NAME).{{ $name }}-nodes
            - name: AERODB_CA
              value: /aerodb/certs/$(POD_NAME)/ca.crt
              {{- end }}
            - name: AERODB_TOKEN_FILE
              value: /aerodb/key/service-key
            {{- range $key, $value := .Values.env }}
            - name: {{ $key }}
              value: {{ $value | toString | quote }}
            {{- end }}
          ports:
            - name: https
              containerPort: 443
            - name: http
              containerPort: 80
            - name: peers
              containerPort: 7500
            {{- if .Values.service.postgres }}
            - name: postgres
              containerPort: 5432
            {{- end }}
          {{- if $deregistration }}
          # The load balancer sends connections to this machine until its health check fails, and
          # with the Local policy no other machine's pod can take them.
          lifecycle:
            preStop:
              exec:
                command: [sleep, {{ $deregistration | quote }}]
          {{- end }}
          # Both respond from startup. A node that is verifying, repairing or catching up is live
          # but not ready. A startup probe on /health/startup would kill it during a long repair.
          livenessProbe:
            httpGet: { path: /health/live, port: https, scheme: HTTPS }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /health/ready, port: https, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - { name: data, mountPath: /var/lib/aerodb }
            - { name: certificates, mountPath: /aerodb/certs, readOnly: true }
            - { name: service-key, mountPath: /aerodb/key, readOnly: true }
            {{- if .Values.httpsSecret }}
            - { name: https, mountPath: /aerodb/https, readOnly: true }
            {{- end }}
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: certificates
          secret:
            secretName: {{ include "aerodb.certificatesSecret" . }}
            defaultMode: 0440
            # The binary expects one directory per node.
            items:
              {{- range $i := until 3 }}
              - { key: ca.crt, path: {{ $name }}-{{ $i }}/ca.crt }
              - { key: node-{{ $i }}.crt, path: {{ $name }}-{{ $i }}/node.crt }
              - { key: node-{{ $i }}.key, path: {{ $name }}-{{ $i }}/node.key }
              {{- end }}
        - name: service-key
          secret:
            secretName: {{ include "aerodb.serviceKeySecret" . }}
            defaultMode: 0440
        {{- with .Values.httpsSecret }}
        - name: https
          secret:
            secretName: {{ . }}
            defaultMode: 0440
        {{- end }}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {{- include "aerodb.selector" . | nindent 10 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
