# A single server and an example job. Create the images and Secrets first;
# see docs/guides/kubernetes.md. The manifests meet the restricted Pod Security Standard.
# Don't use namePrefix or nameSuffix, because the certificates contain the Service's name.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: lkactor
resources:
  - server.yaml
  - ../job
images:
  - name: lkactor
    newName: registry.example.com/lkactor
    newTag: v1
  - name: export
    newName: registry.example.com/export
    newTag: v1
