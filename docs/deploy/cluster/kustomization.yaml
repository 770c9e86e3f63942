# A three-member cluster and an example job. Create the images and Secrets first;
# see docs/guides/kubernetes.md. The manifests meet the restricted Pod Security Standard.
# Don't use namePrefix or nameSuffix, because the certificates contain the Service's name.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: lkactor
resources:
  - cluster.yaml
  - ../job
images:
  - name: lkactor
    newName: registry.example.com/lkactor
    newTag: v1
  - name: export
    newName: registry.example.com/export
    newTag: v1
# The job lists all members, so it fails over without waiting for Kubernetes to notice a dead node.
patches:
  - patch: |
      apiVersion: batch/v1
      kind: CronJob
      metadata:
        name: export
      spec:
        jobTemplate:
          spec:
            template:
              spec:
                containers:
                  - name: export
                    env:
                      # A patch moves its variables to the front, and each can use only earlier ones.
                      - name: POD_NAMESPACE
                      - name: DOMAIN
                      - name: LKACTOR_SERVER
                        value: lkactor-0.$(DOMAIN):7411,lkactor-1.$(DOMAIN):7411,lkactor-2.$(DOMAIN):7411
