apiVersion: v1
kind: ServiceAccount
metadata:
  name: streambus-operator
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: streambus-operator
rules:
  - apiGroups: [streambus.io]
    resources: [streambusclusters]
    verbs: [list, watch]
  # It patches only their finalizers.
  - apiGroups: [streambus.io]
    resources: [streambustopics, streambususers, streambusschemas, streambustenants, streambusmirrors]
    verbs: [list, watch, patch]
  - apiGroups: [streambus.io]
    resources:
      - streambusclusters/status
      - streambustopics/status
      - streambususers/status
      - streambusschemas/status
      - streambustenants/status
      - streambusmirrors/status
    verbs: [patch]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, create, patch]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, list, create, patch, delete]
  - apiGroups: [""]
    resources: [serviceaccounts]
    verbs: [get, create, patch]
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list, create, patch, delete]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch, delete]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list, watch, patch, delete]
  # Only to report a class that does not exist.
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get]
  # It reads NAME-hold of each cluster. A rule cannot match a suffix, so this covers all names.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get]
  # The Secrets that resources name: passwords, and the authority of a cluster's certificates.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get]
  - apiGroups: [""]
    resources: [events]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: streambus-operator
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: streambus-operator}
subjects:
  - {kind: ServiceAccount, name: streambus-operator}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: streambus-operator-election
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [streambus-operator]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: streambus-operator-election
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: streambus-operator-election}
subjects:
  - {kind: ServiceAccount, name: streambus-operator}
