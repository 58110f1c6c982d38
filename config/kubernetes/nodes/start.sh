#!/bin/sh
# Starts this pod's node. With CLUSTER_SIZE, that many pods form a cluster from mounted Secrets.
# Without it, pod 0 creates the cluster, and the others wait for a token in the Secret `stockade-join`.
set -eu
directory=/data/node
secrets=/secrets
peer=/peer/tls
domain="${CLUSTER_DOMAIN:-cluster.local}"
peers="stockade-peers.$POD_NAMESPACE.svc.$domain"
host="$POD_NAME.$peers"
service="stockade.$POD_NAMESPACE"
names="stockade,$service,$service.svc,$service.svc.$domain"
export STOCKADE_HTTP_ALLOW_HOSTS="${STOCKADE_HTTP_ALLOW_HOSTS:-$names}"

if [ -n "${CLUSTER_SIZE:-}" ]; then
  umask 077
  mkdir -p "$directory"
  cat > "$directory/node.yaml" <<EOF
# Written at every start. Override settings with STOCKADE_ variables.
node:
  name: $POD_NAME
  data: data
http:
  listen: 0.0.0.0:4001
  advertise: $host:4001
  certificate: $secrets/https.crt
  key: $secrets/https.key
peer:
  listen: 0.0.0.0:4002
  advertise: $host:4002
  certificate: $peer.crt
  key: $peer.key
  ca: $secrets/peer-ca.crt
auth:
  file: $secrets/auth.json
  source: file
cluster:
  bootstrapExpect: $CLUSTER_SIZE
  join: $(seq -s , -f "stockade-%g.$peers:4002" 0 $((CLUSTER_SIZE - 1)))
EOF
fi
if [ -e "$directory/node.yaml" ]; then
  exec stockade run --config "$directory/node.yaml"
fi
if [ "$POD_NAME" = stockade-0 ]; then
  stockade init --name "$POD_NAME" --advertise "$host" --hosts "$names" --data "$directory"
  exec stockade run --config "$directory/node.yaml"
fi
echo "waiting for the token of $POD_NAME in the Secret stockade-join" >&2
while [ ! -s "/join/$POD_NAME" ]; do sleep 2; done
# Read from standard input: an argument would show in the list of processes.
exec stockade join - --advertise "$host" --data "$directory" < "/join/$POD_NAME"
