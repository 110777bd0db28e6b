#!/bin/bash
# install.sh FOLDER: puts the programs of cluster.sh there. It installs nothing on the machine.
set -euo pipefail

KUBERNETES=1.34.3 HELM=4.2.0 ETCD=3.4.16 COREDNS=1.8.4
folder=$(realpath -m "$1")

# download ADDRESS ADDRESS_OF_CHECKSUMS
download() {
    local sums
    curl -fsSLO --retry 3 "$1"
    sums=$(curl -fsSL --retry 3 "$2")
    [[ $sums == *"$(sha256sum "${1##*/}" | cut -d' ' -f1)"* ]] || { echo "$1 has another checksum" >&2; exit 1; }
}

from_makers() {
    local arch program address
    arch=$(dpkg --print-architecture)
    mkdir -p "$folder/bin"
    cd "$folder/bin"
    for program in kubectl kubelet kube-{apiserver,controller-manager,proxy,scheduler}; do
        address=https://dl.k8s.io/release/v$KUBERNETES/bin/linux/$arch/$program
        download "$address" "$address.sha256"
        chmod +x "$program"
    done
    address=https://get.helm.sh/helm-v$HELM-linux-$arch.tar.gz
    download "$address" "$address.sha256sum"
    address=https://github.com/etcd-io/etcd/releases/download/v$ETCD
    download "$address/etcd-v$ETCD-linux-$arch.tar.gz" "$address/SHA256SUMS"
    address=https://github.com/coredns/coredns/releases/download/v$COREDNS/coredns_${COREDNS}_linux_$arch.tgz
    download "$address" "$address.sha256"
    for program in helm etcd; do tar -xf "$program"-*.tar.gz --strip-components=1 --wildcards "*/$program"; done
    tar -xf coredns_*.tgz
    rm ./*gz
}

if command -v micromamba >/dev/null; then
    micromamba create --yes --quiet --prefix "$folder" --override-channels --channel conda-forge \
        kubernetes-{server,node,client}=$KUBERNETES kubernetes-helm=$HELM etcd=$ETCD coredns=$COREDNS
else
    from_makers
fi

# Unpacked and not installed, so that no service starts on the machine.
mkdir -p "$folder/debian"
cd "$folder/debian"
apt-get download containerd containernetworking-plugins runc
for package in *.deb; do
    dpkg -x "$package" .
    rm "$package"
done
