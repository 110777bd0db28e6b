#!/bin/bash
# Builds an image from this machine's files, without Docker, as an archive of `docker save`.
#
#   image.sh broker NAME ARCHIVE BINARY                as the Dockerfile does
#   image.sh clients NAME ARCHIVE PYTHON KAFKA_LIBS    Load.java and load.py, with their runtimes
#   image.sh pause NAME ARCHIVE                        holds the namespaces of a pod
set -euo pipefail

here=$(dirname "$(realpath "$0")")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root
umask 022
mkdir -p "$root/bin"

broker() {
    install -D --strip "$1" "$root/opt/kafka/bin/milena"
    sh -eu "$here/../../deploy/image-files.sh" "$root" >/dev/null
    config='{"User":"1000:0","Env":["PATH=/opt/kafka/bin:/bin"],"WorkingDir":"/opt/kafka","Cmd":["/etc/kafka/docker/run"],
        "Volumes":{"/var/lib/kafka/data":{},"/etc/kafka/secrets":{},"/mnt/shared/config":{}}}'
}

clients() {
    local python standard packages
    pause
    jlink --output "$root/java" \
        --add-modules java.management,java.naming,java.security.jgss,jdk.crypto.ec,jdk.unsupported
    javac -proc:none -cp "$2/*" -d "$root/load" "$here/Load.java"
    python=$(realpath "$1")
    standard=$(realpath "$("$1" -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')")
    packages=$("$1" -c 'import sysconfig; print(sysconfig.get_path("platlib"))')
    cp -r "$2"/{kafka-clients,slf4j-api}-*.jar "$packages"/confluent_kafka* "$here/load.py" "$root/load"
    tar -cP --exclude={site-packages,test,'config-*'} "$python" "$standard" | tar -xC "$root" 2>/dev/null
    ln -s "$python" "$root/bin/python"
    # ldd fails for a file that needs no library.
    { find "$python" "$standard/lib-dynload" "$root" -type f \( -name '*.so*' -o -path "$python" \) \
        -exec ldd {} + 2>/dev/null || true; } |
        grep -oP '\s\K/\S+(?= \()' | grep -vF "$root" | sort -u | xargs cp -L --parents -t "$root"
    config='{"User":"1000:0","Env":["PATH=/java/bin:/bin"],"WorkingDir":"/load","Cmd":["sleep","3600"]}'
}

pause() {
    cp /bin/busybox "$root/bin/sleep"
    config='{"User":"65535:65535","Entrypoint":["/bin/sleep","2147483647"]}'
}

case ${1:-} in
broker) broker "$4" ;;
clients) clients "$4" "$5" ;;
pause) pause ;;
*) sed -n '2,6s/^# \?//p' "$0" >&2 && exit 2 ;;
esac
# The libraries keep their paths of this machine, where a newer compiler's may lie outside the loader's own folders.
install -D -m 644 /etc/ld.so.cache "$root/etc/ld.so.cache"
tar -C "$root" --numeric-owner -cf "$work/layer.tar" .
printf '{"architecture":"%s","os":"linux","config":%s,"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
    "$(dpkg --print-architecture)" "$config" "$(sha256sum <"$work/layer.tar" | cut -d' ' -f1)" >"$work/config.json"
printf '[{"Config":"config.json","RepoTags":["%s"],"Layers":["layer.tar"]}]' "$2" >"$work/manifest.json"
tar -cf "$3" -C "$work" manifest.json config.json layer.tar
