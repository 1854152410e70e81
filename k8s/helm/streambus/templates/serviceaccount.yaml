# The broker never calls the Kubernetes API, so this account has no role and no token.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "streambus.metadata" (dict "root" .) | nindent 2 }}
automountServiceAccountToken: false
