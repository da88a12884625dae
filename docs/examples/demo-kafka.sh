#!/usr/bin/env bash
# Migrates a topic from one Apache Kafka cluster to another one and back, on this machine and with temporary data.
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
for ((port = 19092; ${#ports[@]} < 6; port++)); do listens $port || ports+=("$port"); done
old=127.0.0.1:${ports[0]} new=127.0.0.1:${ports[1]}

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

# produce SERVER FIRST LAST: writes these numbers with Kafka's own producer.
produce() { seq "$2" "$3" | kafka-console-producer --bootstrap-server "$1" --topic orders >>producer.log 2>&1; }

# consume SERVER COUNT: reads the next records of the group with Kafka's own consumer.
consume() {
    kafka-console-consumer --bootstrap-server "$1" --topic orders --group billing --from-beginning \
        --max-messages "$2" --timeout-ms 120000 >>consumed 2>>consumer.log
}

migrate=("$program" migrate --source "$old" --target "$new" --topics orders --groups billing)

echo "1. Two Apache Kafka clusters: the old one with one broker, the new one with three"
broker old b2xkLWNsdXN0ZXItZGVtbw 1 "${ports[0]}" "${ports[4]}" 1
for node in 1 2 3; do broker "new-$node" bmV3LWNsdXN0ZXItZGVtbw $node "${ports[node]}" "${ports[5]}" 3; done
for node in 0 1 2 3; do await listens "${ports[node]}"; done
kafka-topics --bootstrap-server "$old" --create --topic orders >topics.log 2>&1
produce "$old" 0 999
consume "$old" 400
echo "the topic orders of the old cluster has 1000 records, and the group billing has read 400"

echo -e "\n2. The migration copies the topic, and is killed while it waits for the confirmation"
echo "\$ verbatim ${migrate[*]:1}"
"${migrate[@]}" >migrate.log 2>&1 </dev/null &
migrating=$!
await grep -q 'The cut-over can begin' migrate.log
kill -9 $migrating
wait $migrating 2>/dev/null || true
sed '/The cut-over can begin/q' migrate.log
produce "$old" 1000 1999
echo "the old cluster gets another 1000 records"

echo -e "\n3. The same command continues, and cuts over"
"${migrate[@]}" --yes --quiet-ms 1000

echo -e "\n4. The SHA-256 of the log files"
log=orders-0/00000000000000000000.log
for folder in old new-1 new-2 new-3; do
    printf '%-6s %s\n' $folder "$(sha256sum <"$folder/$log" | cut -d ' ' -f 1)"
    cmp "old/$log" "$folder/$log"
done
echo "all replicas are identical to the source"

echo -e "\n5. The applications continue in the new cluster"
produce "$new" 2000 2999
consume "$new" 2100
echo "the topic has 3000 records, and the group has read $(wc -l <consumed)"

echo -e "\n6. The way back copies only the new records"
"${migrate[@]}" --yes --quiet-ms 1000 --back
consume "$old" 500
seq 0 2999 | cmp - consumed
echo "the group has read 3000 records in order: none lost, none duplicated"
