# Makes each client ready, once per change of its sources. Sourced by tests/run after cache.sh.
#
# Each prepare_X returns 0 when the client can be used, 2 when its runtime is missing (the caller decides what that means),
# and anything else when the preparation failed.

# stamped NAME FILE... -- COMMAND...: runs COMMAND unless it succeeded before with the same contents of the FILEs.
stamped() {
    local name=$1 files=() want
    shift
    while [ "$1" != -- ]; do files+=("$1"); shift; done
    shift
    want=$(cat "${files[@]}" | sha256sum)
    locked "$name" renew_stamp "$cache/$name.stamp" "$want" "$@"
}

# renew_stamp FILE TEXT COMMAND...
renew_stamp() {
    [ "$(cat "$1" 2>/dev/null)" = "$2" ] && return 0
    rm -f "$1"
    "${@:3}" </dev/null || return 1
    printf '%s\n' "$2" >"$1"
}

venv() {
    local folder=$cache/$1 list=$2
    python3 -c 'import sys; sys.exit("Python 3.15 or later is needed" if sys.version_info < (3, 15) else 0)' || return 1
    python3 -m venv --clear "$folder" && "$folder/bin/pip" install --quiet --disable-pip-version-check --no-compile -r "$list" "${@:3}"
}

# The full run has the newest Python clients of the day, all other runs those of constraints.txt.
clients_venv=venv-current
[ "${MILENA_TEST_FULL:-}" != 1 ] || clients_venv=venv-newest

prepare_python() {
    command -v python3 >/dev/null || return 2
    local lists=$repo/tests/clients/python
    local list=$lists/requirements-current.txt pins=$lists/constraints.txt
    if [ $clients_venv = venv-newest ]; then
        stamped venv-newest "$list" <(date +%F) -- venv venv-newest "$list"
    else
        stamped venv-current "$list" "$pins" -- venv venv-current "$list" -c "$pins"
    fi || return 1
    list=$lists/requirements-old.txt
    stamped venv-old "$list" "$pins" -- old_venv "$list" "$pins"
}

# old_venv LIST PINS: kafka-python 2.0.2 gets a copy of six that today's Python can import.
old_venv() {
    venv venv-old "$1" -c <(grep -v ^kafka-python= "$2") || return 1
    local packages=("$cache"/venv-old/lib/python*/site-packages)
    cp "${packages[0]}/six.py" "${packages[0]}/kafka/vendor/six.py"
}

prepare_rustfmt() { cargo fmt --version || return 2; }

prepare_kcat() { command -v kcat >/dev/null || return 2; }

# The browser for the console's tests. Playwright, which drives it, comes with prepare_python.
prepare_chromium() {
    command -v "${MILENA_TEST_CHROMIUM:-chromium-headless-shell}" >/dev/null || command -v chromium >/dev/null && return 0
    echo "Chromium is not installed (Debian: apt-get install chromium-headless-shell); MILENA_TEST_CHROMIUM may name another one"
    return 2
}

# npm_install FOLDER MANIFEST
npm_install() {
    mkdir -p "$cache/$1" && cp "$2" "$cache/$1/" &&
        npm install --prefix "$cache/$1" --no-audit --no-fund --ignore-scripts --loglevel=error
}

prepare_kafkajs() {
    command -v node >/dev/null && command -v npm >/dev/null || return 2
    local manifest=$repo/tests/clients/kafkajs/package.json
    stamped kafkajs "$manifest" -- npm_install kafkajs "$manifest"
}

# Not optimised: that takes minutes, and the suites send few records.
build_rdkafka() {
    (cd "$repo/tests/clients/rdkafka" && CFLAGS="-O0 -g0" CARGO_TARGET_DIR=$cache/rdkafka/target cargo build --locked --quiet) &&
        cp "$cache/rdkafka/target/debug/rdkafka-suite" "$cache/rdkafka/"
}

prepare_rdkafka() {
    command -v cmake >/dev/null || command -v make >/dev/null || return 2
    stamped rdkafka "$repo"/tests/clients/rdkafka/{Cargo.toml,Cargo.lock,src/*.rs} -- build_rdkafka
}

build_go() { (cd "$repo/tests/clients/go" && go build -o "$cache/go-driver" .); }

prepare_go() {
    command -v go >/dev/null || return 2
    stamped go "$repo"/tests/clients/go/* -- build_go
}

build_java() {
    mkdir -p "$cache/java-driver" &&
        javac -J-XX:TieredStopAtLevel=1 -cp "$cache/kafka-4.4.0/libs/*" -d "$cache/java-driver" "$repo"/tests/clients/java/*.java
}

prepare_java() {
    command -v javac >/dev/null && command -v mvn >/dev/null || return 2
    kafka_libs 4.4.0 >/dev/null && kafka_libs 2.8.0 >/dev/null && kafka_libs 3.7.2 >/dev/null &&
        stamped java "$repo"/tests/clients/java/*.java -- build_java
}

# Confluent's client of the registry is not on Maven Central, but this jar of Apache Flink holds its version 7.5.3.
registry_jars=(org.apache.flink:flink-sql-avro-confluent-registry:2.1.0 org.slf4j:slf4j-api:1.7.36)

build_java_registry() {
    local folder=$cache/java-registry jar
    rm -rf "$folder"
    for jar in "${registry_jars[@]}"; do
        from_maven copy -Dartifact="$jar" -DoutputDirectory="$folder" || return 1
    done
    javac -cp "$folder/*" -d "$folder" "$repo"/tests/clients/java-registry/*.java
}

prepare_java_registry() {
    hash javac mvn || { echo "javac or mvn is not installed"; return 2; }
    stamped java-registry <(echo "${registry_jars[@]}") "$repo"/tests/clients/java-registry/*.java -- build_java_registry
}

# fetch_ecosystem VERSION
fetch_ecosystem() {
    local folder=$cache/ecosystem-$1
    rm -rf "$folder/libs"
    from_maven copy-dependencies -f "$repo/tests/java/ecosystem-$1.xml" \
        -DoutputDirectory="$folder/libs" -DincludeScope=runtime \
        -DincludeArtifactIds=kafka-streams,rocksdbjni,connect-file,connect-mirror,connect-mirror-client
}

# The applications are compiled with the older Streams, and run with both.
build_ecosystem() {
    local folder=$cache/ecosystem-4.3.1
    mkdir -p "$folder/classes" &&
        javac -cp "$cache/kafka-4.3.1/libs/*:$folder/libs/*" -d "$folder/classes" "$repo"/tests/ecosystem/*.java
}

# Needs prepare_java: what the broker's distribution has already is not fetched again.
prepare_ecosystem() {
    local version
    for version in 4.3.1 4.4.0; do
        kafka_libs $version >/dev/null &&
            stamped ecosystem-$version "$repo/tests/java/ecosystem-$version.xml" -- fetch_ecosystem $version || return 1
    done
    stamped ecosystem-apps "$repo"/tests/ecosystem/*.java -- build_ecosystem
}

fetch_flink() {
    rm -rf "$cache/flink/libs"
    from_maven copy-dependencies -f "$repo/tests/java/flink.xml" -DoutputDirectory="$cache/flink/libs" -DincludeScope=runtime
}

prepare_flink() {
    hash javac mvn || { echo "javac or mvn is not installed"; return 2; }
    local manifest=$repo/tests/java/flink.xml job=$repo/tests/flink/Copy.java
    stamped flink "$manifest" -- fetch_flink &&
        stamped flink-job "$manifest" "$job" -- javac -cp "$cache/flink/libs/*" -d "$cache/flink/classes" "$job"
}

# build_release COMMIT: builds that commit's binary. The releases share one folder, so their libraries are compiled once.
build_release() {
    local work=${CARGO_TARGET_DIR:-$repo/target}/releases folder=$cache/release-${1:0:7} code=0
    local source=$work/source-${1:0:7}
    rm -rf "$source" && mkdir -p "$source" "$folder" || return 1
    git -C "$repo" archive "$1" | tar x -C "$source" || return 1
    # Within this tree, cargo would add the release's flags to ours.
    rm -rf "$source/.cargo"
    (cd "$source" && CARGO_TARGET_DIR=.. CARGO_INCREMENTAL=0 cargo build --locked --quiet -p milena-cli --bin milena) &&
        cp "$work/debug/milena" "$folder/milena" || code=1
    rm -rf "$source"
    return $code
}

# The releases for the tests of upgrades. Returns 2 in a clone without their history.
prepare_release() {
    local file commit
    for file in "$repo"/tests/upgrades/*-release; do
        commit=$(cat "$file")
        git -C "$repo" cat-file -e "$commit^{commit}" || return 2
        stamped "release-${commit:0:7}" <(echo "$commit"; rustc -vV) -- build_release "$commit" || return 1
    done
}

prepare_shellcheck() {
    command -v shellcheck >/dev/null && return 0
    command -v micromamba >/dev/null && from_conda shellcheck shellcheck=0.11.0 && return 0
    echo "shellcheck is not installed (Debian: apt-get install shellcheck)"
    return 2
}

prepare_vet() { command -v go >/dev/null || { echo "go is not installed"; return 2; }; }

# ruff and mypy.
prepare_lint() {
    local list=$repo/tests/lib/lint-requirements.txt
    command -v python3 >/dev/null || { echo "python3 is not installed, and ruff and mypy need it"; return 2; }
    stamped venv-lint "$list" -- venv venv-lint "$list"
}

# What builds the wheel of deploy/python.
prepare_wheel() {
    local list=$repo/deploy/python/build-requirements.txt
    command -v readelf >/dev/null || { echo "readelf is not installed (Debian: apt-get install binutils)"; return 2; }
    stamped venv-wheel "$list" -- venv venv-wheel "$list"
}

# The compiler and the linter of deploy/npm.
prepare_typescript() {
    hash node npm || { echo "node and npm are not installed"; return 2; }
    stamped typescript "$repo/deploy/npm/package.json" -- npm_install typescript "$repo/deploy/npm/package.json"
}

keycloak=org.keycloak:keycloak-quarkus-dist:26.5.6:tar.gz

fetch_keycloak() {
    rm -rf "$cache/keycloak"
    from_maven copy -Dartifact="$keycloak" -DoutputDirectory="$cache/keycloak"
}

prepare_keycloak() {
    hash java mvn || { echo "java or mvn is not installed"; return 2; }
    stamped keycloak <(echo "$keycloak") -- fetch_keycloak
}

fetch_junit() {
    rm -rf "$cache/junit"
    from_maven copy-dependencies -f "$repo/deploy/java/pom.xml" -DoutputDirectory="$cache/junit"
}

# The jars that deploy/java is compiled against.
prepare_junit() {
    hash javac mvn || { echo "javac or mvn is not installed"; return 2; }
    stamped junit "$repo/deploy/java/pom.xml" -- fetch_junit
}

# A container engine, running or to be started. Returns 3 where the kernel lets none run.
prepare_engine() { "$cache/$clients_venv/bin/python" "$repo/tests/compose/run" --probe; }

# What tests/soak/run needs. Returns 3 where the kernel or the user may not make namespaces.
prepare_namespaces() {
    hash ip iptables faketime || { echo "iproute2, iptables or faketime is not installed"; return 2; }
    unshare --net --mount --pid --fork --mount-proc sh -c 'mount -t tmpfs none /dev/shm &&
        ip link add name hub type bridge && ip link add name one type veth peer name two &&
        iptables -A INPUT -m statistic --mode random --probability 0.5 -j DROP' ||
        { echo "namespaces need root, and a kernel with bridges, veth and iptables"; return 3; }
}

# Returns 3 where the user may not make a cgroup, or temporary files are not on a disk.
prepare_memory_limit() { (cd "$repo/tests" && "$cache/$clients_venv/bin/python" -m harness.memory_limit) || return 3; }

# Returns 3 where the user may not mount a loop device.
prepare_power_cuts() { (cd "$repo/tests" && "$cache/$clients_venv/bin/python" -m harness.power) || return 3; }

# What builds the packages and renders the chart.
prepare_packaging() {
    command -v dpkg-deb >/dev/null && command -v rpmbuild >/dev/null || return 2
    prepare_helm
}

# Debian has promtool in the package of the server, whose installation would start it.
prepare_promtool() {
    command -v promtool >/dev/null && command -v prometheus >/dev/null && return 0
    command -v apt-get >/dev/null || return 2
    fetched promtool unpack_prometheus "$cache/promtool"
}

unpack_prometheus() (mkdir "$1" && cd "$1" && apt-get download prometheus && dpkg-deb --extract prometheus_*.deb .)

# Helm is no package of Debian.
prepare_helm() {
    command -v helm >/dev/null || from_conda helm kubernetes-helm && return 0
    command -v go >/dev/null || return 2
    GOBIN=$cache/helm/bin fetched helm go install helm.sh/helm/v3/cmd/helm@v3.19.0
}

# What tests/kubernetes/run needs. Returns 3 where its own cluster cannot run.
prepare_kubernetes() {
    [ "$(id -u)" = 0 ] && hash dpkg || { echo "the images for Kubernetes need root and Debian"; return 3; }
    [ -d /usr/share/doc/busybox-static ] && hash openssl strip ||
        { echo "busybox-static, openssl or binutils is not installed"; return 2; }
    if [ -n "${MILENA_TEST_KUBECONFIG:-}" ]; then
        hash kubectl helm || { echo "kubectl or helm is not installed"; return 2; }
        return 0
    fi
    [ -d /sys/fs/cgroup/memory ] && unshare --net --mount --pid --cgroup --fork true ||
        { echo "its own cluster needs namespaces and cgroup v1: name another (tests/kubernetes/README.md)"; return 3; }
    hash ip nft || { echo "iproute2 or nftables is not installed"; return 2; }
    fetched kubernetes "$repo/tests/kubernetes/install.sh" "$cache/kubernetes"
}

archive_classes() { "$cache/$clients_venv/bin/python" "$repo/tests/lib/archive_classes.py" "$1"; }

# Makes Apache's tools start faster (tests/harness/jvm.py). Needs prepare_java and the broker.
prepare_archives() {
    local version
    for version in 2.8.0 4.4.0; do
        # An archive is for this JVM and these very files.
        stamped "classes-$version" "$repo/tests/lib/archive_classes.py" <(java -version 2>&1; ls -ln --time-style=+%s "$cache/kafka-$version/libs") -- archive_classes $version
    done
}

# Servers of S3. Their licence is the AGPL: the tests run them, and nothing ships them.
prepare_store() {
    [ -e "$cache/$1/complete" ] && return 0
    command -v micromamba >/dev/null || { echo "micromamba is needed to install $1 from conda-forge"; return 2; }
    from_conda "$@"
}
prepare_garage() { prepare_store garage garage=2.2.0; }
prepare_minio() { prepare_store minio minio-server=2025.01.20.14.49.07; }

source "$repo/tests/testcontainers/prepare.sh"
source "$repo/tests/apache/prepare.sh"
