apiVersion: v2
name: aerodb
description: AeroDB, a replicated document database, on three nodes with HTTPS
type: application
version: 0.4.0
# The default image tag.
appVersion: "0.4.0"
kubeVersion: ">=1.25.0-0"
keywords: [database, documents, raft]
