#!/bin/sh
# Runs an arm64 server under QEMU: it survives 20 kills, reads the data of an x86-64 server, and joins its cluster.
# Emulation shows neither Arm's memory ordering nor its speed. It needs Debian 12 on x86-64, and Linux 6.7 or later.
#
# HANDFAST_PROGRAM names the x86-64 server (default: the one that ./check has built).
set -eu
. "$(dirname -- "$0")/clients.sh"

# The crash test starts its own program again, so the kernel must know the emulator. Only a namespace learns of it.
if [ $# = 0 ]; then
    if grep -qs '^12' /etc/debian_version && unshare --map-root-user --mount mount -t binfmt_misc none /mnt; then
        built=$("$checkout/.ci/arm64-build.sh")
        TMPDIR=$scratch unshare --map-root-user --mount --pid --mount-proc --kill-child "$0" "$built"
    else
        "$checkout/.ci/left-out.sh" 'the arm64 server' 'use Debian 12 with Linux 6.7 or later, and user namespaces'
    fi
    exit
fi
arm=$1/target/aarch64-unknown-linux-gnu/debug/handfast
x86=$HANDFAST_PROGRAM
export QEMU_LD_PREFIX="$1/sysroot/usr/aarch64-linux-gnu"
mount -t binfmt_misc none /proc/sys/fs/binfmt_misc
# 0xb7 is the machine of an ELF header.
printf ':arm64:M:18:\\xb7\\x00::%s:F' "$1/sysroot/usr/bin/qemu-aarch64-static" >/proc/sys/fs/binfmt_misc/register
# All servers end with this script, which is the first process of its namespace. Its caller then removes their data.
trap - EXIT
cd "$scratch"

# serve PROGRAM NAME OPTION...: starts a server, and sets $server to its process and $url to its address.
serve() {
    program=$1 name=$2
    shift 2
    mkfifo "$name.ready"
    "$program" serve --data "$name" --member-name "$name" --listen 127.0.0.1:0 --election-timeout 5s "$@" \
        >"$name.ready" 2>>"$name.log" &
    server=$!
    exec 3<"$name.ready"
    rm "$name.ready"
    read -r _ _ url _ <&3 || { cat "$name.log" && exit 1; }
}

"$arm" crash-test --kills 20

# After the clean stop, the first messages are in RocksDB's files. After the kill, the others are in the log.
seq 200 >expected
serve "$x86" a
"$x86" --server "$url" queue create orders
seq 100 | "$x86" --server "$url" send orders --lines
kill "$server" && wait "$server"
serve "$x86" a
seq 101 200 | "$x86" --server "$url" send orders --lines
kill -KILL "$server"
wait "$server" || true
serve "$arm" a
"$arm" --server "$url" receive orders --count 200 | diff expected -
echo 'arm64 has read the data of x86-64'
kill "$server" && wait "$server"

serve "$x86" b
first=$url
"$x86" --server "$first" queue create orders
seq 100 | "$x86" --server "$first" send orders --lines
serve "$x86" c --join "$first"
serve "$arm" d --join "$first"
seq 101 200 | "$x86" --server "$first" send orders --lines
# A new member is a learner until it has caught up.
for _ in $(seq 120); do
    ! "$x86" --server "$first" member lead d || break
    sleep 1
done
"$x86" --server "$url" member list | grep '^d .* leader '
"$x86" --server "$url" receive orders --count 200 | diff expected -
echo 'arm64 has joined and led a cluster of x86-64'
