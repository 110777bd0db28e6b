# Where downloads live, and how each is fetched once. Sourced by tests/run, bench/run and apache_kafka.sh.
#
# MILENA_TEST_CACHE moves the cache; by default it is .cache/ in the repository, which git ignores.

repo=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cache=${MILENA_TEST_CACHE:-$repo/.cache}
mkdir -p "$cache"

# locked NAME COMMAND...: one process at a time runs a command under this name. macOS has no flock, and gets no lock.
locked() (
    exec 9>"$cache/$1.lock" || exit 1
    if command -v flock >/dev/null; then flock 9 || exit 1; fi
    "${@:2}" 9>&-
)

# fetched FOLDER COMMAND...: lets COMMAND make that folder of the cache, unless it has done so before.
fetched() { [ -e "$cache/$1/complete" ] || locked "${1//\//-}" fill_folder "$@"; }

fill_folder() {
    [ -e "$cache/$1/complete" ] && return 0
    rm -rf "${cache:?}/$1"
    "${@:2}" </dev/null && touch "$cache/$1/complete" || return 1
}

# from_conda FOLDER ARGUMENT...: installs packages of conda-forge there.
from_conda() { fetched "$1" micromamba create --yes --quiet --prefix "$cache/$1" --override-channels --channel conda-forge "${@:2}"; }

# from_maven GOAL ARGUMENT...: Maven does not lock its own repository.
# The JVM's optimising compiler would double the CPU time of so short a run.
from_maven() {
    MAVEN_OPTS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC ${MAVEN_OPTS:-}" \
        locked maven mvn -B -q "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:$1" "${@:2}" </dev/null >&2
}

# kafka_libs VERSION: prints the folder of jars of that Apache Kafka, fetching them from Maven Central when missing.
kafka_libs() {
    local version=$1 target=$cache/kafka-$1/libs
    fetched "kafka-$version" from_maven copy-dependencies -f "$repo/tests/java/kafka-$version.xml" \
        -DoutputDirectory="$target" -DincludeScope=runtime || return 1
    printf '%s\n' "$target"
}

# kafka_java VERSION CLASS ARGUMENT...: runs one of Apache's classes; KAFKA_JVM replaces the options that keep it small.
kafka_java() {
    local version=$1 libs
    shift
    libs=$(kafka_libs "$version") || return 1
    exec java ${KAFKA_JVM:--Xmx${KAFKA_HEAP:-256m} -XX:+UseSerialGC -XX:TieredStopAtLevel=1} \
        -Dlog4j2.configurationFile="$repo/tests/java/log4j2.xml" -Dlog4j.configuration="file:$repo/tests/java/log4j.properties" \
        -Dlog4j.configurationFile="$repo/tests/java/log4j2.xml" -cp "$libs/*" "$@"
}
