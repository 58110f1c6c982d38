# The first process of a node's container. It reaps orphans, and keeps the container alive while
# `stockade-kubernetes offline` has stopped the node.
# shellcheck shell=sh
trap 'kill "$node"; wait "$node"; exit' TERM
rm -f /run/stockade/offline
while :; do
  stockade-kubernetes start "$POD_NAME" "$POD_IP" &
  node=$!
  echo "$node" > /run/stockade/node.pid
  wait "$node"
  status=$?
  [ -e /run/stockade/offline ] || exit "$status"
done
