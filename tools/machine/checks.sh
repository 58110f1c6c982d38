# Runs as root in the emulated machine. It sets a node up as docs/guides/deployment.md says, and
# stops at the first check that fails.
# shellcheck shell=bash
set -euo pipefail
trap 'echo "failed at line $LINENO: $BASH_COMMAND" >&2' ERR
# The last lines must reach the console before the machine powers off.
trap 'journalctl --sync' EXIT

node=/var/lib/stockade/node
group=/sys/fs/cgroup/system.slice/stockade.service
memory_max=$((512 * 1024 * 1024))

# expect WHAT ACTUAL PATTERN: the extended regular expression must match all of ACTUAL.
expect() {
  if [[ $2 =~ ^$3$ ]]; then
    echo "ok: $1"
  else
    echo "failed: $1: expected $3, but got $2"
    exit 1
  fi
}

# api PATH [CURL_OPTION...]: logs in with the certificate, because emulated bcrypt is slow.
# On a busy host, an emulated handshake can exceed the node's time limit. curl then exits with 35
# before it has sent the request, so another attempt repeats no write.
api() {
  local status
  for _ in {1..5}; do
    curl --silent --show-error --cacert $node/certs/client-ca.crt \
      --cert $node/admin.crt --key $node/admin.key "https://n1.example.com:4001$1" "${@:2}" && return
    status=$?
    ((status == 35)) || break
  done
  return $status
}

# sql PATH STATEMENT
sql() { api "$1" --json "[\"$2\"]"; }

# Waits for the first line of the node's log that has this text.
logged() { grep --max-count 1 "$1" <(timeout 300 journalctl --follow --no-tail --unit stockade); }

pids() { api /status | jq -r '.processes | "\(.node) \(.writer.pid) \(.api_servers.pids[0])"'; }

# The number of seccomp filters of a process, including those of the unit.
filters() { grep -oP '^Seccomp_filters:\s\K\d+' "/proc/$1/status"; }

echo "Debian $(</etc/debian_version), $(uname -srm), $(systemctl --version | grep ^systemd)"

echo 'setting up'
# An install script of Debian would have created it.
mkdir /opt
cd /root/archives
sha256sum --check stockade-*-linux-arm64.tar.gz.sha256
tar -xzf stockade-*-linux-arm64.tar.gz -C /opt
cd /
ln -sfn /opt/stockade-* /opt/stockade
export PATH=/opt/stockade/bin:$PATH
useradd --system --home-dir /var/lib/stockade --shell /usr/sbin/nologin stockade
install -d -o stockade -g stockade -m 0700 /var/lib/stockade
runuser -u stockade -- stockade init --name n1 --advertise n1.example.com --no-backups --data $node
cp /opt/stockade/config/stockade.service /etc/systemd/system/

# An emulated core is dozens of times slower. One statement may take more memory than the unit has,
# so that only the budget can stop it.
cat >>$node/node.yaml <<END
db:
  statementDeadlineMs: 600000
  writeTimeoutMs: 600000
  schemaTimeoutMs: 600000
  readMemoryBytes: $((2 * memory_max))
END
mkdir /etc/systemd/system/stockade.service.d
cat >/etc/systemd/system/stockade.service.d/test.conf <<END
[Service]
MemoryMax=$memory_max
WatchdogSec=600
Restart=no
END

echo 'starting'
# As after a reboot, the pages of the programs then count against MemoryMax.
echo 1 >/proc/sys/vm/drop_caches
systemctl daemon-reload
systemctl enable --now stockade
status=$(api /status)
expect 'the budget is MemoryMax' "$status" ".*\"memory_bytes\":${memory_max}[,}].*"
# Landlock restricts signals only from Linux 6.12.
expect 'the node is confined' \
  "$(jq -r '.confinement | [.mode, .missing[].name] | join(" ")' <<<"$status")" 'on( signals)?'
read -r node_pid writer_pid api_pid <<<"$(pids)"
expect 'no launcher stays behind' "$(systemctl show --value --property MainPID stockade)" "$node_pid"
expect 'it is unprivileged' "$(<"/proc/$node_pid/status")" ".*Uid:.$(id -u stockade)\s.*CapEff:.0{16}.*"
for pid in $writer_pid $api_pid; do
  expect "child $pid has a filter of its own" "$(filters "$pid")" $(($(filters "$node_pid") + 1))
done

expect 'a first read' "$(sql /db/query 'SELECT 6 * 7')" '.*"values":\[\[42\]\].*'
writes=$(api '/db/execute?transaction' --json '[
  "CREATE TABLE note (text TEXT)",
  "CREATE VIRTUAL TABLE point USING vec0(position float[2])",
  ["INSERT INTO note VALUES (?)", "kept"],
  ["INSERT INTO point (position) VALUES (?), (?)", "[1, 0]", "[0, 1]"]
]')
expect 'writes' "$writes" '.*"rows_affected":2\}\].*'
nearest="SELECT rowid FROM point WHERE position MATCH '[0.1, 0.9]' AND k = 1"
expect 'a vector search' "$(sql /db/query "$nearest")" '.*"values":\[\[2\]\].*'

runuser -u stockade -- stockade backup /tmp/backup.sqlite --server https://n1.example.com:4001 \
  --ca $node/certs/client-ca.crt --certificate $node/admin.crt --key $node/admin.key
expect 'a backup' "$(sqlite3 /tmp/backup.sqlite 'SELECT text FROM note')" kept

# A single value stays below SQLite's limit on length. Together they need gigabytes.
columns=$(printf 'length(group_concat(chunk, %d)), ' {1..200})
runaway="WITH RECURSIVE c (chunk) AS (SELECT hex(zeroblob(50000)) UNION ALL SELECT chunk FROM c)"
runaway+=" SELECT $columns 0 FROM c"
expect 'the budget ends a runaway query' "$(sql /db/query "$runaway")" \
  '.*node\.memoryBytes.*"code":"statement_too_expensive".*'
expect 'the kernel killed nothing' "$(grep -w oom_kill $group/memory.events)" 'oom_kill 0'

systemctl reload stockade
expect 'a reload' "$(logged SIGHUP)" '.*the auth file was reloaded.*'

expect 'it still writes' "$(sql /db/execute "INSERT INTO note VALUES ('later')")" \
  '.*"last_insert_id":2,.*'
expect 'it still reads' "$(sql /db/query 'SELECT text FROM note')" \
  '.*"values":\[\["kept"\],\["later"\]\].*'
expect 'no process was restarted' "$(pids)" "$node_pid $writer_pid $api_pid"

systemctl stop stockade
expect 'it stops cleanly' "$(systemctl show --value --property Result stockade)" success
expect 'it logs that' "$(logged '"msg":"stopped"')" '.+'
echo 'all checks passed'
