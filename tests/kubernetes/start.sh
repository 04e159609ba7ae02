# shellcheck shell=bash
# Starts a control plane and three hosts in the namespaces that `run up` has made.
#
#   start.sh all | api_server | host NUMBER
set -euo pipefail
# Anywhere else a kubelet would change the kernel's settings.
read -r _ outer_root _ </proc/self/uid_map
[ "$outer_root" != 0 ] || { echo "only tests/kubernetes/run may start this" >&2; exit 1; }
cd "$K8S/run"
# The address of the pods' bridge, of all hosts, of DNS and of the API server.
gateway=10.88.0.1

background() { # program argument...
  setsid "$@" </dev/null >>"$1.log" 2>&1 &
  echo $! >"$1.pid"
}

eventually() {
  local deadline=$((SECONDS + 180))
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || { tail ./*.log; echo "never succeeded: $*"; exit 1; }
    sleep 0.5
  done
}

private_folders() {
  local folder
  for folder in /run /var/lib /var/log; do mount -t tmpfs none $folder; done
  mount --make-rshared /
}

network() {
  ip link set lo up
  # A bridge without a fixed address takes that of a port, and changes it when the pod ends.
  ip link add cni0 address 02:00:00:00:00:01 type bridge
  ip address add $gateway/24 dev cni0
  ip link set cni0 up
  ip route add 10.96.0.0/24 dev cni0
  hostname node1
  printf '%s\n' "nameserver $gateway" 'search cluster.local' 'options ndots:5' >resolv.conf
  echo '127.0.0.1 localhost node1 node2 node3' >hosts
  mount --bind resolv.conf /etc/resolv.conf
  mount --bind hosts /etc/hosts
}

credentials() {
  local token certificate=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30)
  "${certificate[@]}" -keyout ca.key -out ca.crt -subj /CN=authority
  "${certificate[@]}" -keyout api.key -out api.crt -subj /CN=api -CA ca.crt -CAkey ca.key \
    -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:$gateway,IP:10.96.0.1
  openssl genrsa -out accounts.key 2048
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" >tokens.csv
  kubectl config set-cluster test --server=https://$gateway:6443 --certificate-authority=ca.crt --embed-certs
  kubectl config set-credentials admin --token="$token"
  kubectl config set-context test --cluster=test --user=admin
  kubectl config use-context test
}

api_server() {
  background kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address=$gateway --advertise-address=$gateway \
    --tls-cert-file=api.crt --tls-private-key-file=api.key --token-auth-file=tokens.csv --authorization-mode=RBAC \
    --enable-admission-plugins=OwnerReferencesPermissionEnforcement --service-cluster-ip-range=10.96.0.0/24 \
    --service-account-issuer=https://$gateway:6443 --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key \
    --kubelet-preferred-address-types=Hostname --profiling=false
  eventually kubectl get --raw /readyz
}

# In a user namespace there are no control groups, so limits of CPU and memory are not enforced.
host() { # number
  mkdir -p "node$1/cni"
  cd "node$1"
  hostname "node$1"
  private_folders
  cat >cni/10.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{
  "type": "bridge", "bridge": "cni0", "isGateway": true, "hairpinMode": true,
  "ipam": {
    "type": "host-local", "routes": [{"dst": "10.96.0.0/24"}],
    "ranges": [[{"subnet": "10.88.0.0/24", "rangeStart": "10.88.0.$(($1 * 60))", "rangeEnd": "10.88.0.$(($1 * 60 + 59))"}]]}}]}
END
  cat >containerd.toml <<END
version = 2
root = "$PWD/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.internal.v1.tracing", "io.containerd.tracing.processor.v1.otlp"]
[grpc]
  address = "$PWD/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "localhost/pause:1"
  stream_server_port = "2551$1"
  disable_cgroup = true
  disable_apparmor = true
  restrict_oom_score_adj = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"
    conf_dir = "$PWD/cni"
END
  cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: 127.0.0.1
port: 2555$1
readOnlyPort: 0
healthzPort: 0
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
featureGates: {KubeletInUserNamespace: true}
cgroupsPerQOS: false
enforceNodeAllocatable: []
makeIPTablesUtilChains: false
failSwapOn: false
oomScoreAdj: 0
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 10Mi}
clusterDNS: [$gateway]
clusterDomain: cluster.local
resolvConf: ""
volumePluginDir: /run/flex
containerRuntimeEndpoint: unix://$PWD/containerd.sock
END
  background containerd -c containerd.toml
  eventually test -S containerd.sock
  background kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --root-dir "$PWD/kubelet" --cert-dir "$PWD/pki" \
    --node-ip $gateway --node-labels "topology.kubernetes.io/zone=zone$1"
}

all() {
  local number
  network
  private_folders
  credentials >credentials.log 2>&1
  background etcd --data-dir /run/etcd
  api_server
  background kube-controller-manager --kubeconfig=admin.conf --secure-port=0 --leader-elect=false \
    --service-account-private-key-file=accounts.key --root-ca-file=ca.crt --flex-volume-plugin-dir=/run/flex
  background kube-scheduler --kubeconfig=admin.conf --secure-port=0 --leader-elect=false
  for number in 1 2 3; do unshare -m -u bash "$0" host $number; done
  background kube-proxy --kubeconfig admin.conf --proxy-mode nftables --cluster-cidr 10.88.0.0/24 --oom-score-adj 0 \
    --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
  cat >Corefile <<END
cluster.local:53 {
  bind $gateway
  errors
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG test
  }
  cache 30
}
END
  background coredns -conf Corefile
  eventually kubectl wait --for=condition=Ready node/node{1,2,3}
  echo "Kubernetes is up after $SECONDS s"
}

"$@"
