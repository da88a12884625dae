#!/usr/bin/env bash
# Migrates a topic from one Apache Kafka cluster to another one, on this machine and with temporary data.
# Run it with `make demo-kafka`. VERBATIM_BIN selects the program.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
program=$(realpath "${VERBATIM_BIN:-$root/target/release/verbatim}")
PATH="$root/target/tools/bin:$PATH"
work=$(mktemp -d)
cd "$work"

finish() {
    local status=$?
    # shellcheck disable=SC2046
    kill -9 $(jobs -p) 2>/dev/null || true
    wait 2>/dev/null
    if [ $status = 0 ] || [ $status = 130 ]; then rm -rf "$work"; else echo "the demo failed; its logs are in $work" >&2; fi
}
trap finish EXIT
trap 'exit 130' INT TERM

listens() { (: <"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

# await COMMAND...: repeats a command until it succeeds.
await() {
    local until=$((SECONDS + 120))
    until "$@" >await.log 2>&1; do
        [ $SECONDS -lt $until ] || { echo "no success within two minutes: $*" >&2; exit 1; }
        sleep 0.3
    done
}

ports=()
for ((port = 19092; ${#ports[@]} < 7; port++)); do listens $port || ports+=("$port"); done
old=127.0.0.1:${ports[0]} new=127.0.0.1:${ports[1]} host=127.0.0.1:${ports[4]}

# broker FOLDER CLUSTER-ID NODE-ID PORT CONTROLLER-PORT REPLICAS: starts a broker. Node 1 is also the controller.
broker() {
    local roles=broker listeners=PLAINTEXT://127.0.0.1:$4
    [ "$3" != 1 ] || { roles+=,controller; listeners+=,CONTROLLER://127.0.0.1:$5; }
    printf '%s\n' "process.roles=$roles" "node.id=$3" "listeners=$listeners" "log.dirs=$work/$1" \
        "controller.quorum.voters=1@127.0.0.1:$5" controller.listener.names=CONTROLLER \
        "default.replication.factor=$6" "offsets.topic.replication.factor=$6" offsets.topic.num.partitions=1 \
        auto.create.topics.enable=false group.initial.rebalance.delay.ms=0 >"$1.properties"
    kafka-storage format --cluster-id "$2" --config "$1.properties" >"$1.log" 2>&1
    kafka-server "$1.properties" >>"$1.log" 2>&1 &
}

serve() {
    : >host.log
    "$program" serve --data host --join "$new" --node-id 100 --listen "$host" >>host.log 2>&1 &
    serving=$!
    await grep -q 'serves on' host.log
}

# produce SERVER FIRST LAST: writes these numbers with Kafka's own producer.
produce() { seq "$2" "$3" | kafka-console-producer --bootstrap-server "$1" --topic orders >>producer.log 2>&1; }

has_read() { [ "$(wc -l <consumed)" -ge "$1" ]; }
is_copied() { "$program" verify --source "$old" --target "$new" --topics orders; }
is_in_sync() { "$program" cluster status --bootstrap-server "$new"; }

echo "1. Two Apache Kafka clusters: the old one with one broker, the new one with three"
broker old b2xkLWNsdXN0ZXItZGVtbw 1 "${ports[0]}" "${ports[5]}" 1
for node in 1 2 3; do broker "new-$node" bmV3LWNsdXN0ZXItZGVtbw $node "${ports[node]}" "${ports[6]}" 3; done
for node in 0 1 2 3; do await listens "${ports[node]}"; done
kafka-topics --bootstrap-server "$old" --create --topic orders >topics.log 2>&1
produce "$old" 0 999
echo "the topic orders of the old cluster has 1000 records"

echo -e "\n2. A host joins the new cluster, and a mirror copies the topic"
serve
"$program" mirror --source "$old" --target "$host" --topics orders >mirror.log 2>&1 &
mirroring=$!
await is_copied
await is_in_sync
cat await.log

echo -e "\n3. A consumer of the new cluster keeps reading while the host is killed"
kafka-console-consumer --bootstrap-server "$new" --topic orders --group billing --from-beginning >consumed 2>consumer.log &
consuming=$!
await has_read 1000
# The consumer falls behind, so that it must get the next records without the host.
kill -STOP $consuming
sleep 1
produce "$old" 1000 1999
await is_copied
kill -9 $serving
wait $serving 2>/dev/null || true
kill -CONT $consuming
await has_read 2000
echo "without the host, the consumer has read up to record $(tail -n 1 consumed)"
produce "$old" 2000 2999
serve
await has_read 3000
echo "the host is back, the mirror continues, and the consumer has read up to record $(tail -n 1 consumed)"

echo -e "\n4. The copy becomes an ordinary topic, and the host leaves"
kill $mirroring
"$program" promote orders --bootstrap-server "$host" 2>promote.log
"$program" cluster leave --data host 2>leave.log

echo -e "\n5. An ordinary producer continues in the new cluster"
produce "$new" 3000 3999
await has_read 4000
seq 0 3999 | cmp - consumed
echo "the consumer has read 4000 records in order: none lost, none duplicated"

echo -e "\n6. The SHA-256 of the log files, up to the end of the old one"
log=orders-0/00000000000000000000.log
size=$(wc -c <"old/$log")
for folder in old new-1 new-2 new-3; do
    printf '%-6s %s\n' $folder "$(head -c "$size" "$folder/$log" | sha256sum | cut -d ' ' -f 1)"
    cmp -n "$size" "old/$log" "$folder/$log"
done
echo "all replicas are identical to the source"
