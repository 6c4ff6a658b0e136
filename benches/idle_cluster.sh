#!/bin/bash
# Prints what one broker of an idle local cluster of three or more uses. Needs Linux, and mqd and mqctl on the PATH.
set -euo pipefail

brokers=${1:?usage: idle_cluster.sh BROKERS SHARDS}
export MQ__BROKER__SHARDS=${2:?usage: idle_cluster.sh BROKERS SHARDS}
export MQ__LIMITS__DISK_BALLAST_BYTES=1MiB MQ__LOG__SYNCFS=false
seeds=127.0.77.1:19651,127.0.77.2:19651,127.0.77.3:19651
seconds=5

dir=$(mktemp -d)
pids=()
trap '{ kill -KILL "${pids[@]}" || true; wait; } 2>/dev/null; rm -rf "$dir"' EXIT

for id in $(seq "$brokers"); do
  host=127.0.77.$id
  mqd --broker-id "$id" --data-dir "$dir/$id" --seeds "$seeds" --grpc-listen "$host:19650" \
    --peer-listen "$host:19651" --admin-listen "$host:0" >"$dir/$id.log" 2>&1 &
  pids+=($!)
done

for id in $(seq "$brokers"); do
  until mqctl --local "$dir/$id" -q healthcheck 2>/dev/null; do
    if ((SECONDS > 90)); then
      tail "$dir/$id.log" >&2
      exit 1
    fi
    sleep 0.5
  done
done
sleep 3

# The CPU time of all brokers, in ms.
cpu_ms() {
  for pid in "${pids[@]}"; do
    cat "/proc/$pid/stat"
  done | awk -v hz="$(getconf CLK_TCK)" '{ ticks += $14 + $15 } END { print int(ticks * 1000 / hz) }'
}

before=$(cpu_ms)
sleep "$seconds"
echo "CPU, mean of all brokers: $((($(cpu_ms) - before) / seconds / brokers)) ms per second"
echo "Sockets of the last broker: $(find "/proc/${pids[-1]}/fd" -lname 'socket:*' | wc -l)"
