# shellcheck shell=bash
# Cuts a pod off from the other nodes. Clients still reach it, so it has the chance to give stale answers.
#
#   cut.sh NAMESPACE POD start|heal
set -euo pipefail
found=$(kubectl -n "$1" get pod "$2" -o jsonpath='{.spec.nodeName} {.status.containerStatuses[0].containerID}')
pid=$(ctr -a "$K8S/run/${found%% *}/containerd.sock" -n k8s.io tasks list | awk -v id="${found##*/}" '$1 == id {print $2}')
in_pod() { nsenter -t "${pid:?}" -n "$@"; }
if [ "$3" = start ]; then
  for hook in input output; do
    in_pod nft "add table ip cut; add chain ip cut $hook { type filter hook $hook priority 0; }; add rule ip cut $hook udp dport 2100 counter drop"
  done
else
  rules=$(in_pod nft list table ip cut)
  in_pod nft delete table ip cut
  grep -q 'packets [1-9]' <<<"$rules" || { echo "no packet was dropped"; exit 1; }
fi
