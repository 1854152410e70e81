apiVersion: v1
kind: Namespace
metadata:
  name: streambus-operator
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: streambus-operator
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: streambus-operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: streambus-operator
    spec:
      serviceAccountName: streambus-operator
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: streambus-operator
      containers:
        # It has no probes: it takes no requests, and a leader that cannot renew its lease exits.
        - name: operator
          image: streambus-operator:0.6.0
          args: [--identity=$(POD_NAME)]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 512Mi}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
