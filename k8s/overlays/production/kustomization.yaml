# Five nodes on a machine each, with zones as racks. It needs the Prometheus operator.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: streambus
resources:
  - namespace.yaml
  - ../../base
components:
  # Or ../../components/pod-monitor. Both together would scrape each node twice.
  - ../../components/service-monitor
  - ../../components/alerts
replicas:
  - {name: streambus, count: 5}
configMapGenerator:
  - name: streambus
    behavior: replace
    files: [streambus.toml]
patches:
  - path: statefulset.yaml
  - target: {kind: StatefulSet}
    patch: |
      - {op: replace, path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage, value: 500Gi}
      - {op: replace, path: /spec/template/spec/topologySpreadConstraints/0/whenUnsatisfiable, value: DoNotSchedule}
