# Three open nodes. The other files of this folder are rendered from the Helm chart's defaults.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - serviceaccount.yaml
  - services.yaml
  - statefulset.yaml
  - disruption-budget.yaml
  - network-policy.yaml
# The ConfigMap's name ends in a hash of the file, so a changed setting restarts the nodes.
configMapGenerator:
  - name: streambus
    files: [streambus.toml]
