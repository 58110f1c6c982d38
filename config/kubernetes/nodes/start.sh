#!/bin/sh
# Starts this pod's node. On the first start, pod 0 creates the cluster. The others wait for a join
# token in the Secret `stockade-join`, keyed by pod name.
set -eu
directory=/data/node
host="$POD_NAME.stockade-peers.$POD_NAMESPACE.svc.cluster.local"
# The client Service, whose names are not in any certificate.
service="stockade.$POD_NAMESPACE"
export STOCKADE_HTTP_ALLOW_HOSTS="${STOCKADE_HTTP_ALLOW_HOSTS:-stockade,$service,$service.svc,$service.svc.cluster.local}"

if [ -e "$directory/node.yaml" ]; then
  exec stockade run --config "$directory/node.yaml"
fi
if [ "$POD_NAME" = stockade-0 ]; then
  stockade init --name "$POD_NAME" --advertise "$host" --data "$directory"
  exec stockade run --config "$directory/node.yaml"
fi
echo "waiting for the token of $POD_NAME in the Secret stockade-join" >&2
while [ ! -s "/join/$POD_NAME" ]; do sleep 2; done
# Read from standard input: an argument would show in the list of processes.
exec stockade join - --advertise "$host" --data "$directory" < "/join/$POD_NAME"
