#!/usr/bin/env bash
#
# Starts Kubernetes with one node and a DNS cache of 30 s, and leaves it running. There is no kube-proxy.
set -eu
if [ "${ISOLATION:-}" != all ] || ! grep -q ' 65536$' /proc/self/uid_map; then
  echo 'run this only under isolate.sh' >&2
  exit 2
fi
cp -R "$(dirname "$0")" /run/cluster
cd /run/cluster
export KUBECONFIG=/run/cluster/kubeconfig

start() {
  "$@" >"/run/logs/$1.log" 2>&1 &
}

ip link add pods address 02:00:00:00:00:01 type bridge
ip address add 10.77.0.1/16 dev pods
# The address of the service `kubernetes`, which pods reach without kube-proxy.
ip address add 10.77.255.1/32 dev pods
ip link set pods up

token="$(openssl rand -hex 16)"
echo "$token,admin,1,system:masters" >tokens.csv
openssl ecparam -name prime256v1 -genkey -noout -out accounts.key
kubectl config set-cluster test --server=https://127.0.0.1:443 --insecure-skip-tls-verify
kubectl config set-credentials admin --token="$token"
kubectl config set-context test --cluster=test --user=admin
kubectl config use-context test

start containerd --config containerd.toml
start etcd --data-dir etcd
start kube-apiserver --etcd-servers=http://127.0.0.1:2379 --secure-port=443 --advertise-address=10.77.0.1 --cert-dir=certificates \
  --token-auth-file=tokens.csv --authorization-mode=RBAC --service-cluster-ip-range=10.77.255.0/24 --kubelet-preferred-address-types=InternalIP \
  --service-account-issuer=test --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key
until kubectl get --raw /readyz 2>/dev/null; do
  kill -0 $!
  sleep 2
done
start kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false --secure-port=0 --flex-volume-plugin-dir=plugins \
  --node-monitor-grace-period=10m --pvclaimbinder-sync-period=2s --root-ca-file=certificates/apiserver.crt
start kube-scheduler --kubeconfig=kubeconfig --leader-elect=false --secure-port=0
start coredns -conf Corefile
start kubelet --config=kubelet.yaml --kubeconfig=kubeconfig --node-ip=10.77.0.1 --hostname-override=node --root-dir=/run/test/kubelet
