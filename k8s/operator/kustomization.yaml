apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: streambus-operator
resources:
  - deploy/definitions.yaml
  - deploy/rbac.yaml
  - deploy/deployment.yaml
