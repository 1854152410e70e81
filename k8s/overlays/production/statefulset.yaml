apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: streambus
spec:
  template:
    spec:
      affinity:
        # Give this label to the machines with the fastest disks.
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              preference:
                matchExpressions:
                  - {key: streambus.io/broker, operator: Exists}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution: null
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: streambus
                  app.kubernetes.io/instance: streambus
      containers:
        - name: streambus
          env:
            - name: STREAMBUS_NODE__RACK
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
          # With equal requests and limits, the kubelet's static policy gives each core a CPU of its own.
          resources:
            requests: {cpu: "4", memory: 16Gi}
            limits: {cpu: "4", memory: 16Gi}
