#!/bin/bash
# Compares Ashlar, MinIO and SeaweedFS, each as one process on twelve modelled hard disks.
#
#   sudo ASHLAR=./ashlar MINIO=minio WEED=weed bench/hard-disks.sh [flags of ashlar bench peers]
#
# It needs 40 GB in $TMPDIR (/var/tmp), and the ports $PORT (9400) to $PORT + 19 on 127.0.0.1.
# $ROWS replaces the workloads, $STRIPE Ashlar's stripe size, and $GIB the size of a disk, which
# must grow with the rounds: Ashlar keeps deleted objects for 15 minutes.
set -euo pipefail
if [[ ${ASHLAR_OWN_MOUNTS-} != 1 ]]; then # the mounts end with this script, whatever ends it
	ASHLAR_OWN_MOUNTS=1 exec unshare --mount "$0" "$@"
fi
: "${ASHLAR:=ashlar}" "${MINIO:=minio}" "${WEED:=weed}" "${PORT:=9400}" "${STRIPE:=32MiB}" "${GIB:=8}"
: "${ROWS:=get:64KiB:32,put:64KiB:32,get:500KB:32,put:500KB:32,get:4MiB:16,put:4MiB:16,get:32MB:12,put:32MB:12,mix:32MB:12}"
work=$(mktemp -d -p "${TMPDIR:-/var/tmp}")
servers=() disks=()

finish() {
	kill -KILL "${servers[@]}" 2>/dev/null && wait "${servers[@]}" 2>/dev/null || true
	kill "${disks[@]}" 2>/dev/null || true
	wait
	rm -rf --one-file-system "$work"
}
trap finish EXIT

# await LOG COMMAND... waits until the command succeeds.
await() {
	for _ in {1..600}; do
		"${@:2}" >/dev/null 2>&1 && return
		sleep 0.2
	done
	echo "gave up waiting for: ${*:2}" >&2
	tail "$1" >&2
	exit 1
}

for name in ashlar minio weed; do
	"$ASHLAR" bench disks "$work/$name" --disk-size "${GIB}GiB" --ext4="$([[ $name == ashlar ]] && echo false || echo true)" >"$work/$name.devices" 2>"$work/$name.log" &
	disks+=($!)
	await "$work/$name.log" test -s "$work/$name.devices"
done

key=bench secret=$(head -c 15 /dev/urandom | base32)
ASHLAR_ACCESS_KEY=$key ASHLAR_SECRET_KEY=$secret "$ASHLAR" dev --dir "$work/dev" --zones 1 --hosts 1 --disks 12 --members 1 \
	--code 8+4 --stripe-size "$STRIPE" --read-cache=false --devices "$(<"$work/ashlar.devices")" \
	--s3 "127.0.0.1:$PORT" --admin-listen "127.0.0.1:$((PORT + 1))" --console-listen '' >"$work/ashlar.log" 2>&1 &
servers+=($!)

MINIO_ROOT_USER=$key MINIO_ROOT_PASSWORD=$secret MINIO_STORAGE_CLASS_STANDARD=EC:4 MINIO_BROWSER=off MINIO_UPDATE=off \
	"$MINIO" server --address "127.0.0.1:$((PORT + 2))" --certs-dir "$work/certs" "$work/minio/d{01...12}" >"$work/minio.log" 2>&1 &
servers+=($!)

# Like Ashlar, SeaweedFS keeps its metadata and indexes off the hard disks.
mkdir "$work/meta"
dirs=$(printf '%s,' "$work"/weed/d??)
printf '[leveldb2]\nenabled = true\ndir = "%s"\n' "$work/meta/filer" >"$work/meta/filer.toml"
(cd "$work/meta" && AWS_ACCESS_KEY_ID=$key AWS_SECRET_ACCESS_KEY=$secret exec "$WEED" -logtostderr server -ip 127.0.0.1 -ip.bind 127.0.0.1 \
	-dir "${dirs%,}" -volume.max 8 -volume.dir.idx "$work/meta" -master.dir "$work/meta" -master.volumeSizeLimitMB 1000 -master.telemetry=false \
	-master.port $((PORT + 10)) -master.port.grpc $((PORT + 11)) -volume.port $((PORT + 12)) -volume.port.grpc $((PORT + 13)) \
	-filer.port $((PORT + 14)) -filer.port.grpc $((PORT + 15)) -s3 -s3.port $((PORT + 16)) -s3.port.grpc $((PORT + 17)) \
	-s3.port.iceberg 0) >"$work/weed.log" 2>&1 &
servers+=($!)

await "$work/ashlar.log" grep -q Next: "$work/ashlar.log"
await "$work/minio.log" curl -fs --noproxy '*' "http://127.0.0.1:$((PORT + 2))/minio/health/cluster"
await "$work/weed.log" curl -s --noproxy '*' "http://127.0.0.1:$((PORT + 16))/"
# Ask it to flush before it acknowledges, as the others do, and to use all disks.
echo 'fs.configure -locationPrefix=/buckets/ -fsync -volumeGrowthCount=12 -apply' |
	timeout 60 "$WEED" -logtostderr shell -master "127.0.0.1:$((PORT + 10)).$((PORT + 11))" -filer "127.0.0.1:$((PORT + 14)).$((PORT + 15))" >/dev/null

server() {
	printf '[[server]]\nname = "%s"\nabout = "%s"\nendpoints = ["http://127.0.0.1:%d"]\npids = [%d]\ndisks = "%s"\n' "$@"
	printf 'access-key = "%s"\nsecret-key = "%s"\n' "$key" "$secret"
}
{
	server Ashlar "8+4, encrypted, twelve modelled hard disks" "$PORT" "${servers[0]}" "$work/ashlar"
	server MinIO "EC:4, ext4 on twelve modelled hard disks" $((PORT + 2)) "${servers[1]}" "$work/minio"
	server SeaweedFS "no redundancy, ext4 on twelve modelled hard disks" $((PORT + 16)) "${servers[2]}" "$work/weed"
} >"$work/servers.toml"
"$ASHLAR" bench peers "$work/servers.toml" --row "$ROWS" "$@"
