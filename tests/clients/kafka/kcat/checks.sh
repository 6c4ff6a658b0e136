#!/usr/bin/env bash
# The checks of ../README.md for kcat. It cannot set timestamps, and has no commands for administration.
set -u

k() { timeout --foreground 20 kcat -b "$BROKERS" -X fetch.wait.max.ms=100 "$@"; }
equal() { [[ $1 == "$2" ]] || { echo "expected '$2', got '$1'"; return 1; }; }
refused() {
    local said
    if said=$("${@:2}" 2>&1); then said="success"; fi
    [[ $said == *"$1"* ]] || { echo "expected '$1', got '$said'"; return 1; }
}

records() {
    k -P -t kcat-records -p 0 -K: -H h=1 -H h=2 <<<a:one
    k -P -t kcat-records -p 0 -K: -Z <<<a:
    k -P -t kcat-records -p 0 <<<three
    equal "$(k -C -t kcat-records -p 0 -e -q -Z -f '%o %k %s %h;')" "0 a one h=1,h=2;1 a NULL ;2 NULL three ;"
}

codecs() {
    local codec value values=
    for codec in gzip snappy lz4 zstd; do
        value=$(printf "$codec%.0s" {1..200})
        values+="$value;"
        k -P -t kcat-codecs -p 0 -X "compression.codec=$codec" <<<"$value"
    done
    equal "$(k -C -t kcat-codecs -p 0 -e -q -f '%s;')" "$values"
}

times() {
    local stamps
    read -ra stamps <<<"$(k -C -t kcat-records -p 0 -e -q -f '%T ')"
    equal "$(k -Q -t "kcat-records:0:${stamps[1]}")" "kcat-records [0] offset 1"
    equal "$(k -Q -t "kcat-records:0:$((stamps[2] + 1000))")" "kcat-records [0] offset -1"
}

# Commits when it has read this many records, and ends.
member() { k -G kcat -X auto.offset.reset=earliest -X heartbeat.interval.ms=300 -c "$1" -f '%p@%o\n' kcat-group; }
held() { grep rebalanced "$1.log" | tail -n 1 | sed -n 's/.*assigned: kcat-group \[\(.\)\]$/\1/p'; }

group() {
    cd "$(mktemp -d)"
    trap 'cat ./*.log; rm -r "$PWD"' EXIT
    until k -L -t kcat-group | grep -q 'with 2 partitions'; do sleep 0.1; done
    touch first.log second.log
    member 3 >first 2>first.log &
    member 3 >second 2>second.log &
    until [[ $(held first)$(held second) =~ ^(01|10)$ ]]; do sleep 0.2; done
    for partition in 0 1; do k -P -t kcat-group -p $partition <<<$'early\nearly\nearly'; done
    wait
    equal "$({ xargs <first; xargs <second; } | sort)" $'0@0 0@1 0@2\n1@0 1@1 1@2'
    for partition in 0 1; do k -P -t kcat-group -p $partition <<<late; done
    equal "$(member 2 | sort | xargs)" "0@3 1@3"
}

errors() {
    refused "Unknown topic or partition" k -C -t missing -e -X allow.auto.create.topics=false
    refused "Offset out of range" k -C -t kcat-records -p 0 -o 99 -e -X auto.offset.reset=error
    printf '%2000000s' large | refused "Broker: Message size too large" k -P -t kcat-records -p 0 -X message.max.bytes=4000000
}

write() {
    BROKERS=$SECURED_BROKER k -P -t "$1" -X security.protocol=SASL_SSL -X "ssl.ca.location=$CERTS/ca.crt" \
        -X "sasl.mechanism=$2" -X sasl.username=kcat -X "sasl.password=$3" <<<kcat
}

login() {
    for mechanism in SCRAM-SHA-256 SCRAM-SHA-512 PLAIN; do write allowed $mechanism "$PASSWORD"; done
    refused "Topic authorization failed" write forbidden PLAIN "$PASSWORD"
    refused "SASL authentication error" write allowed SCRAM-SHA-256 wrong
}

if (($#)); then
    set -e
    "$1"
    exit
fi
for check in records codecs times group errors login; do
    if said=$(timeout 30 bash "$0" $check 2>&1); then
        echo "kcat $check ok"
    else
        echo "kcat $check FAILED: exit code $?: ${said//$'\n'/ }"
    fi
done
