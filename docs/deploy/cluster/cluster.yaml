# Each pod gets the DNS name POD.lkactor.NAMESPACE.svc, which both members and clients use.
apiVersion: v1
kind: Service
metadata:
  name: lkactor
spec:
  clusterIP: None
  # A member cannot become ready until the others can resolve its name.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: lkactor
  ports:
    - {name: clients, port: 7411}
    - {name: members, port: 7421}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: lkactor
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: lkactor
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: lkactor
spec:
  serviceName: lkactor
  # Changing this does not change the cluster's membership.
  replicas: 3
  # Bootstrap needs all members, so the first pod would never become ready on its own.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: lkactor
  template:
    metadata:
      labels:
        app.kubernetes.io/name: lkactor
    spec:
      automountServiceAccountToken: false
      # Service links can add LKACTOR_* variables, and the server reads its flags from that prefix.
      enableServiceLinks: false
      # Each member needs its own node. To try the cluster on one node, delete this affinity.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: lkactor
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: lkactor
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        # Volumes and Secret files belong to root, so the server accesses them through this group.
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: lkactor
          image: lkactor
          args:
            - serve
            - --id=$(POD_NAME)
            # A subdirectory, because the volume's root may contain lost+found and the like.
            - --data=/data/locks
            - --listen=:7411
            - --tls-cert=/etc/lkactor/members/$(POD_NAME)-server.pem
            - --tls-key=/etc/lkactor/members/$(POD_NAME)-server.key
            - --auth-file=/etc/lkactor/auth/auth.yaml
            - --cluster=lkactor-0=lkactor-0.$(DOMAIN):7421
            - --cluster=lkactor-1=lkactor-1.$(DOMAIN):7421
            - --cluster=lkactor-2=lkactor-2.$(DOMAIN):7421
            # The pod's own name may not resolve yet, or may resolve to its previous address.
            - --cluster-listen=:7421
            - --cluster-ca=/etc/lkactor/members/cluster-ca.pem
            - --cluster-cert=/etc/lkactor/members/$(POD_NAME)-member.pem
            - --cluster-key=/etc/lkactor/members/$(POD_NAME)-member.key
            - --log-format=json
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: DOMAIN
              value: lkactor.$(POD_NAMESPACE).svc
          ports:
            - {name: clients, containerPort: 7411}
            - {name: members, containerPort: 7421}
          # /healthz succeeds without a quorum, so an outage does not restart the survivors.
          startupProbe:
            httpGet: {scheme: HTTPS, port: clients, path: /healthz}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 150
          # An overloaded member delays new connections, and restarting it would make matters worse.
          livenessProbe:
            httpGet: {scheme: HTTPS, port: clients, path: /healthz}
            timeoutSeconds: 5
            failureThreshold: 30
          # Readiness paces rollouts and drains, and does not affect traffic. The delay lets DNS
          # caches drop the pod's previous address before the next member stops.
          readinessProbe:
            httpGet: {scheme: HTTPS, port: clients, path: /readyz}
            initialDelaySeconds: 30
            periodSeconds: 2
            timeoutSeconds: 2
          # There are no limits: CPU throttling causes elections, and all members would reach a
          # memory limit together. Quotas in the auth file bound the state instead.
          # Request 256Mi plus 8 times the sum of the users' stored_bytes quotas. This covers three
          # users with the default of 16 MiB.
          resources:
            requests: {cpu: 250m, memory: 640Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          # Don't use subPath, which stops Secret updates from reaching the pod.
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: auth, mountPath: /etc/lkactor/auth, readOnly: true}
            - {name: members, mountPath: /etc/lkactor/members, readOnly: true}
      volumes:
        - name: auth
          secret: {secretName: lkactor-auth, defaultMode: 0440}
        - name: members
          secret: {secretName: lkactor-members, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Gi}
