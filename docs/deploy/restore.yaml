# Restores a backup into a new volume for a single server or the first member. No kustomization
# includes it; see "Restore a backup" in docs/guides/kubernetes.md.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  # The StatefulSet adopts a claim of this name. Keep it like its volumeClaimTemplates.
  name: data-lkactor-0
  labels:
    app.kubernetes.io/name: lkactor
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 4Gi}
---
apiVersion: v1
kind: Pod
metadata:
  name: lkactor-restore
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: restore
      image: lkactor
      args: [restore, /backup/file, --id=lkactor-0, --data=/data/locks]
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: backup, mountPath: /backup, readOnly: true}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-lkactor-0}
    - name: backup
      secret: {secretName: lkactor-backup, defaultMode: 0440}
