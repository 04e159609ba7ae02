# Generated from the chart by manifests.sh. docs/operations/kubernetes.md says how to use it.
---
# Source: clusterd/templates/core.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: clusterd
  labels:
    app.kubernetes.io/name: clusterd
    app.kubernetes.io/instance: clusterd
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: clusterd}

---
# Source: clusterd/templates/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: clusterd
  labels:
    app.kubernetes.io/name: clusterd
    app.kubernetes.io/instance: clusterd
---
# Source: clusterd/templates/rbac.yaml
# For the core node that leads ENV.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: clusterd
  labels:
    app.kubernetes.io/name: clusterd
    app.kubernetes.io/instance: clusterd
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get, list, create, patch, delete]}
  - {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [get, list, create, patch, delete]}
  - {apiGroups: [""], resources: [secrets, persistentvolumeclaims], verbs: [get, list, create, patch, delete]}
  - {apiGroups: [""], resources: [pods], verbs: [get, list, patch, delete]}
  - {apiGroups: [""], resources: [events], verbs: [list]}
  - {apiGroups: [""], resources: [configmaps], verbs: [create]}
  # Some clusters let only those change an object's owners who may delete it.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [clusterd-status], verbs: [get, patch, delete]}
---
# Source: clusterd/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: clusterd
  labels:
    app.kubernetes.io/name: clusterd
    app.kubernetes.io/instance: clusterd
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: clusterd}
subjects:
  - {kind: ServiceAccount, name: clusterd}

---
# Source: clusterd/templates/services.yaml
# For clients: any core node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: clusterd
  labels:
    app.kubernetes.io/name: clusterd
    app.kubernetes.io/instance: clusterd
spec:
  type: ClusterIP
  selector: {app: clusterd}
  ports:
    - {name: sql, port: 6875}
    - {name: http, port: 6876}
---
# Source: clusterd/templates/services.yaml
# One name for all core nodes, and one for each.
apiVersion: v1
kind: Service
metadata:
  name: clusterd-mesh
  labels:
    app.kubernetes.io/name: clusterd
    app.kubernetes.io/instance: clusterd
spec:
  clusterIP: None
  # No node is ready before it has found the others.
  publishNotReadyAddresses: true
  selector: {app: clusterd}
  ports:
    - {name: mesh, port: 2100, protocol: UDP}
---
# Source: clusterd/templates/services.yaml
# A name for each pool node.
apiVersion: v1
kind: Service
metadata:
  name: clusterd-pool
  labels:
    app.kubernetes.io/name: clusterd
    app.kubernetes.io/instance: clusterd
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: clusterd
    app.kubernetes.io/instance: clusterd
    clusterd/role: pool
  ports:
    - {name: mesh, port: 2100, protocol: UDP}

---
# Source: clusterd/templates/core.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: clusterd
  labels:
    app: clusterd
    app.kubernetes.io/name: clusterd
    app.kubernetes.io/instance: clusterd
  annotations:
    # The leader makes pool nodes from the template, and replaces them when the revision changes.
    clusterd/pool-revision: "8a40ecd30dab2fa4"
    clusterd/pool-template: |
      {"claim":{"accessModes":["ReadWriteOnce"]},"pod":{"metadata":{"annotations":{},"labels":{"app.kubernetes.io/instance":"clusterd","app.kubernetes.io/name":"clusterd","clusterd/port-http":"true","clusterd/port-mesh":"true"}},"spec":{"affinity":{"podAntiAffinity":{"preferredDuringSchedulingIgnoredDuringExecution":[{"podAffinityTerm":{"labelSelector":{"matchLabels":{"clusterd/role":"pool"}},"topologyKey":"kubernetes.io/hostname"},"weight":1}]}},"automountServiceAccountToken":false,"containers":[{"args":["--data-dir=/data/clusterd","--socket-dir=/data","--http-addr=0.0.0.0:6876","--mesh-addr=0.0.0.0:2100","--join=clusterd-mesh:2100","--sql-addr=127.0.0.1:6875","--advertise-addr=$(POD_NAME).clusterd-pool.$(POD_NAMESPACE).svc:2100","--join-token-file=/etc/clusterd-token/token","--tls-names=clusterd.$(POD_NAMESPACE).svc,$(POD_NAME).clusterd-pool.$(POD_NAMESPACE).svc"],"env":[{"name":"POD_NAME","valueFrom":{"fieldRef":{"fieldPath":"metadata.name"}}},{"name":"POD_NAMESPACE","valueFrom":{"fieldRef":{"fieldPath":"metadata.namespace"}}},{"name":"CLUSTERD_ZONE","valueFrom":{"fieldRef":{"fieldPath":"metadata.labels['topology.kubernetes.io/zone']"}}}],"image":"clusterd:0.5.0","imagePullPolicy":"IfNotPresent","livenessProbe":{"failureThreshold":6,"httpGet":{"path":"/livez","port":"http"},"periodSeconds":10,"timeoutSeconds":5},"name":"clusterd","ports":[{"containerPort":6876,"name":"http"},{"containerPort":2100,"name":"mesh","protocol":"UDP"}],"readinessProbe":{"failureThreshold":2,"httpGet":{"path":"/readyz","port":"http"},"periodSeconds":2,"timeoutSeconds":3},"securityContext":{"allowPrivilegeEscalation":false,"capabilities":{"drop":["ALL"]},"readOnlyRootFilesystem":true},"startupProbe":{"failureThreshold":43200,"httpGet":{"path":"/readyz?caught-up","port":"http"},"periodSeconds":2,"timeoutSeconds":3},"terminationMessagePolicy":"FallbackToLogsOnError","volumeMounts":[{"mountPath":"/data","name":"data"},{"mountPath":"/etc/clusterd-token","name":"token","readOnly":true}]}],"enableServiceLinks":false,"securityContext":{"fsGroup":10001,"fsGroupChangePolicy":"OnRootMismatch","runAsNonRoot":true,"runAsUser":10001,"seccompProfile":{"type":"RuntimeDefault"}},"topologySpreadConstraints":[{"labelSelector":{"matchLabels":{"clusterd/role":"pool"}},"matchLabelKeys":["clusterd/environment","clusterd/cluster-id"],"maxSkew":1,"nodeTaintsPolicy":"Honor","topologyKey":"kubernetes.io/hostname","whenUnsatisfiable":"ScheduleAnyway"},{"labelSelector":{"matchLabels":{"clusterd/role":"pool"}},"matchLabelKeys":["clusterd/environment","clusterd/cluster-id"],"maxSkew":1,"nodeTaintsPolicy":"Honor","topologyKey":"topology.kubernetes.io/zone","whenUnsatisfiable":"ScheduleAnyway"}],"volumes":[]}}}
spec:
  replicas: 3
  serviceName: clusterd-mesh
  # No pod is ready before a majority runs. Upgrades still replace one after another.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: clusterd}
  template:
    metadata:
      labels:
        app: clusterd
        app.kubernetes.io/name: clusterd
        app.kubernetes.io/instance: clusterd
        app.kubernetes.io/component: core
        clusterd/role: core
        clusterd/port-sql: "true"
        clusterd/port-http: "true"
        clusterd/port-mesh: "true"
    spec:
      # The variables of Services would look like settings of clusterd.
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: clusterd
      # More than --drain-seconds and the 5 s that sessions get to end.
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app: clusterd}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app: clusterd}
      containers:
        - name: clusterd
          image: "clusterd:0.5.0"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          args:
            - --data-dir=/data/clusterd
            - --socket-dir=/data
            - --http-addr=0.0.0.0:6876
            - --mesh-addr=0.0.0.0:2100
            - --join=clusterd-mesh:2100
            - --sql-addr=0.0.0.0:6875
            # The leader recognizes the node of a pod by this address.
            - --advertise-addr=$(POD_NAME).clusterd-mesh.$(POD_NAMESPACE).svc:2100
            - --join-token-file=/etc/clusterd-tokens/$(POD_NAME)
            - --password-file=/etc/clusterd/password
            - --drain-seconds=10
            - --on-removal=wait
            - --orchestrator=kubernetes
            - --pool-nodes-max=16
            - --tls-names=clusterd,clusterd.$(POD_NAMESPACE),clusterd.$(POD_NAMESPACE).svc,clusterd.$(POD_NAMESPACE).svc.cluster.local,$(POD_NAME).clusterd-mesh,$(POD_NAME).clusterd-mesh.$(POD_NAMESPACE),$(POD_NAME).clusterd-mesh.$(POD_NAMESPACE).svc,$(POD_NAME).clusterd-mesh.$(POD_NAMESPACE).svc.cluster.local
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            # Kubernetes copies this label from the Node since 1.35. Without it the variable is empty.
            - name: CLUSTERD_ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            - {name: CORE_STATEFULSET, value: clusterd}
            # Never set. It overrides the variable of 0.2.0's manifests, which an adoption by Helm would keep.
            - name: CLUSTERD_JOIN_TOKEN
              valueFrom:
                secretKeyRef: {name: clusterd-tokens, key: unset, optional: true}
            # From the Secret, so that a change of `replicas` restarts no pod.
            - name: CLUSTERD_BOOTSTRAP_EXPECT
              valueFrom:
                secretKeyRef: {name: clusterd-tokens, key: founders}
          ports:
            - {name: sql, containerPort: 6875}
            - {name: http, containerPort: 6876}
            - {name: mesh, containerPort: 2100, protocol: UDP}
          # Upgrades and evictions continue when this node has built the views that others have. It gets a day.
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
            limits:
              memory: 8Gi
            requests:
              cpu: "1"
              memory: 2Gi
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: password, mountPath: /etc/clusterd, readOnly: true}
            - {name: tokens, mountPath: /etc/clusterd-tokens, readOnly: true}
      volumes:
        - name: password
          secret: {secretName: "clusterd-password"}
        - name: tokens
          secret: {secretName: clusterd-tokens}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
---
# Source: clusterd/templates/hook.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: clusterd-hook
  labels:
    app.kubernetes.io/name: clusterd
    app.kubernetes.io/instance: clusterd
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
---
# Source: clusterd/templates/hook.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: clusterd-hook
  labels:
    app.kubernetes.io/name: clusterd
    app.kubernetes.io/instance: clusterd
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [clusterd], verbs: [get, patch]}
  - {apiGroups: [""], resources: [persistentvolumeclaims, pods], verbs: [list]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [clusterd-status], verbs: [get]}
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [clusterd-password], verbs: [get, patch]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [clusterd-tokens], verbs: [get, patch, delete]}
---
# Source: clusterd/templates/hook.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: clusterd-hook
  labels:
    app.kubernetes.io/name: clusterd
    app.kubernetes.io/instance: clusterd
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: clusterd-hook}
subjects:
  - {kind: ServiceAccount, name: clusterd-hook}
---
# Source: clusterd/templates/hook.yaml
# Creates the first password and the bootstrap token. Before a scale-down it waits until the nodes are removed.
# It also waits until the restart of a pod would leave a majority.
apiVersion: batch/v1
kind: Job
metadata:
  name: clusterd-hook
  labels:
    app.kubernetes.io/name: clusterd
    app.kubernetes.io/instance: clusterd
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "1"
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # A second attempt could remove nodes after Helm has given up.
  backoffLimit: 0
  activeDeadlineSeconds: 540
  # With plain manifests nothing else deletes it, and a Job cannot be changed.
  ttlSecondsAfterFinished: 60
  template:
    metadata:
      labels:
        app.kubernetes.io/name: clusterd
        app.kubernetes.io/instance: clusterd
        app.kubernetes.io/component: hook
    spec:
      # The variables of Services would look like settings of clusterd.
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: clusterd-hook
      restartPolicy: Never
      containers:
        - name: hook
          image: "clusterd:0.5.0"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          args:
            - helm-hook
            - --replicas=3
            - --timeout-seconds=240
            - --password-secret=clusterd-password
          env:
            - {name: CORE_STATEFULSET, value: clusterd}
            # Not a flag, which the image of an older release would refuse.
            - {name: KEEP_MAJORITY, value: "true"}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 256Mi}

