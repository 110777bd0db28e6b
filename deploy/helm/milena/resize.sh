#!/bin/bash
# resize.sh drain|unregister: what the chart's jobs do before and after Kubernetes removes pods.
#
# NAME and DOMAIN make a pod's address, and REPLICAS is the wanted number. SHRINKS is true if Helm has seen more pods.
set -euo pipefail

refuse() {
    echo "error: $*" >&2
    exit 1
}

# Whether DNS says that there is no pod with this number. A failure of DNS does not count.
is_absent() {
    local zone
    zone=$(sed -n 's/^search.* svc\(\.[^ ]*[^ .]\).*/\1./p' /etc/resolv.conf)
    [[ $(timeout 20 bash -c ": </dev/tcp/$NAME-$1.$DOMAIN$zone/9092" 2>&1) == *"not known"* ]]
}

has_state() {
    local table
    table=$(milena cluster balance || milena cluster balance) || refuse "the state of broker $1 is unknown"
    awk -v id="$1" -v state="$2" '$1 == id && $2 ~ state { n++ } END { exit !n }' <<<"$table"
}

begun=()

give_up() {
    local id
    for id in "${begun[@]}"; do milena cluster undrain "$id"; done
    refuse "the cluster cannot shrink to $REPLICAS brokers"
}

drain() {
    local id
    # All drains begin at once, so that no replica moves to a broker that goes too.
    for id in "$@"; do
        if has_state "$id" drain; then continue; fi
        milena cluster drain --no-wait "$id" || give_up
        begun+=("$id")
    done
    for id in "$@"; do milena cluster drain "$id" || give_up; done
}

unregister() {
    local id
    for id in "$@"; do
        has_state "$id" drained || refuse "broker $id is not drained: raise replicas, or run milena cluster replace $id"
        # Unlike `unregister`, this command refuses a broker that still runs.
        until milena cluster replace "$id"; do
            ((SECONDS < 900)) || refuse "broker $id is still registered"
            sleep 2
        done
    done
}

# No broker answers before Argo CD's first sync, or if this update changes the login.
if ! cluster=$(milena cluster describe --timeout 10s); then
    if [ "$SHRINKS" = true ] || ! is_absent "$REPLICAS"; then
        refuse "the cluster does not answer, and may have more than $REPLICAS brokers: lower replicas in an update of its own"
    fi
    echo "no pod is removed"
    exit
fi

# Brokers at other addresses do not belong to this release.
mapfile -t brokers < <(awk 'index($2, ENVIRON["NAME"] "-" $1 "." ENVIRON["DOMAIN"] ":") == 1 { print $1 }' <<<"$cluster")
((${#brokers[@]} > 0)) || refuse "no broker has an address in $DOMAIN: set drainJobs to false"
if (((REPLICAS == 1) != (${#brokers[@]} == 1))); then
    refuse "replicas cannot change from or to 1: install another release, and mirror the topics"
fi
leaving=()
for id in "${brokers[@]}"; do ((id < REPLICAS)) || leaving+=("$id"); done
case $1 in
drain) drain "${leaving[@]}" ;;
unregister) unregister "${leaving[@]}" ;;
esac
