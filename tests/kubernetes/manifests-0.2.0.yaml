# docs/containers/kubernetes.yaml of release 0.2.0.

# Where the nodes find each other: one name for all of them, and one for each.
apiVersion: v1
kind: Service
metadata:
  name: clusterd-mesh
  labels: {app: clusterd}
spec:
  clusterIP: None
  # No node is ready before it has met the others.
  publishNotReadyAddresses: true
  selector: {app: clusterd}
  ports:
    - {name: mesh, port: 2100, protocol: UDP}
---
# Where clients go: to any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: clusterd
  labels: {app: clusterd}
spec:
  selector: {app: clusterd}
  ports:
    - {name: sql, port: 6875}
    - {name: http, port: 6876}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: clusterd
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: clusterd}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: clusterd
  labels: {app: clusterd}
spec:
  replicas: 3
  serviceName: clusterd-mesh
  # All at once: the first is not ready before there is a majority. Upgrades still replace one after another.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: clusterd}
  template:
    metadata:
      labels: {app: clusterd}
    spec:
      # Its variables of services would look like settings of clusterd.
      enableServiceLinks: false
      # More than --drain-seconds and the 5 s that sessions get to end.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app: clusterd}
      containers:
        - name: clusterd
          image: clusterd
          args:
            - --data-dir=/data/clusterd
            - --sql-addr=0.0.0.0:6875
            - --http-addr=0.0.0.0:6876
            # Looked at only while the role clusterd has no password.
            - --password-file=/etc/clusterd/password
            # The root file system is read-only.
            - --socket-dir=/data
            - --mesh-addr=0.0.0.0:2100
            - --advertise-addr=$(POD_NAME).clusterd-mesh:2100
            - --join=clusterd-mesh:2100
            # By these names clients in the same namespace can verify a node; others need theirs added.
            - --tls-names=clusterd,$(POD_NAME).clusterd-mesh
            - --drain-seconds=10
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            # These two are looked at only while a volume is empty.
            - name: CLUSTERD_JOIN_TOKEN
              valueFrom:
                secretKeyRef: {name: clusterd, key: token}
            - name: CLUSTERD_BOOTSTRAP_EXPECT
              valueFrom:
                secretKeyRef: {name: clusterd, key: founders, optional: true}
          ports:
            - {name: sql, containerPort: 6875}
            - {name: http, containerPort: 6876}
            - {name: mesh, containerPort: 2100, protocol: UDP}
          # An upgrade goes on with the next node when this one has built the views that others have: until then those have to answer for it. A day is more than any build takes.
          startupProbe:
            httpGet: {path: "/readyz?caught-up", port: http}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 43200
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 2
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 8Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: password, mountPath: /etc/clusterd, readOnly: true}
      volumes:
        - name: password
          secret: {secretName: clusterd-password}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
