# Written by k8s/generator/generate.py. Do not edit.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: streambus
  labels:
    app.kubernetes.io/name: streambus
    app.kubernetes.io/instance: streambus
spec:
  replicas: 3
  serviceName: streambus-nodes
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: streambus
      app.kubernetes.io/instance: streambus
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: streambus
        app.kubernetes.io/name: streambus
    spec:
      serviceAccountName: streambus
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/instance: streambus
                  app.kubernetes.io/name: streambus
              topologyKey: kubernetes.io/hostname
            weight: 100
      topologySpreadConstraints:
      - topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/instance: streambus
            app.kubernetes.io/name: streambus
      containers:
      - name: streambus
        image: streambus:0.6.0
        imagePullPolicy: IfNotPresent
        terminationMessagePolicy: FallbackToLogsOnError
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop:
            - ALL
        args:
        - start
        - --config=/etc/streambus/streambus.toml
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: POD_HOLD_FILE
          value: /run/streambus/hold/$(POD_NAME)
        - name: STREAMBUS_NODE__ID
          valueFrom:
            fieldRef:
              fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
        - name: STREAMBUS_CLUSTER__ADDRESS
          value: $(POD_NAME).streambus-nodes.$(POD_NAMESPACE).svc.cluster.local:9093
        - name: STREAMBUS_CLUSTER__SEEDS
          value: streambus-0.streambus-nodes.$(POD_NAMESPACE).svc.cluster.local:9093,streambus-1.streambus-nodes.$(POD_NAMESPACE).svc.cluster.local:9093,streambus-2.streambus-nodes.$(POD_NAMESPACE).svc.cluster.local:9093
        - name: STREAMBUS_LISTENERS__MAIN__ADVERTISED_HOST
          value: $(POD_NAME).streambus-nodes.$(POD_NAMESPACE).svc.cluster.local
        - name: STREAMBUS_NODE__CORES
          valueFrom:
            resourceFieldRef:
              resource: requests.cpu
              divisor: '1'
        ports:
        - name: kafka
          containerPort: 9092
        - name: cluster
          containerPort: 9093
        - name: admin
          containerPort: 9644
        - name: registry
          containerPort: 8081
        resources:
          limits:
            memory: 2Gi
          requests:
            cpu: '1'
            memory: 2Gi
        livenessProbe:
          httpGet:
            path: /health/live
            port: admin
            scheme: HTTP
          failureThreshold: 6
          periodSeconds: 10
          timeoutSeconds: 5
        readinessProbe:
          httpGet:
            path: /health/ready
            port: admin
            scheme: HTTP
          failureThreshold: 3
          periodSeconds: 2
          successThreshold: 10
          timeoutSeconds: 5
        startupProbe:
          httpGet:
            path: /health/live
            port: admin
            scheme: HTTP
          failureThreshold: 150
          periodSeconds: 2
          timeoutSeconds: 5
        volumeMounts:
        - name: data
          mountPath: /var/lib/streambus
        - name: settings
          mountPath: /etc/streambus
          readOnly: true
        - name: hold
          mountPath: /run/streambus/hold
          readOnly: true
      volumes:
      - name: settings
        configMap:
          name: streambus
      - name: hold
        configMap:
          name: streambus-hold
          optional: true
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 20Gi
