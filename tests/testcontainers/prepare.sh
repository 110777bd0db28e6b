# Installs the Kafka modules of Testcontainers, and builds the programs that start them. Sourced by tests/lib/prepare.sh.

# install_testcontainers SOURCES FOLDER
install_testcontainers() {
    rm -rf "$2" &&
        venv testcontainers/python "$1/python/requirements.txt" &&
        npm_install testcontainers/node "$1/node/package.json" && cp "$1/node/start.js" "$2/node" &&
        go build -C "$1/go" -o "$2/go" . &&
        from_maven copy-dependencies -f "$1/java/pom.xml" -DoutputDirectory="$2/java" &&
        javac -cp "$2/java/*" -d "$2/java" "$1/java/Start.java"
}

prepare_testcontainers() {
    local sources=${repo:?}/tests/testcontainers
    hash node npm go javac mvn openssl || { echo "node, npm, go, javac, mvn or openssl is not installed"; return 2; }
    stamped testcontainers "$sources"/*/* -- install_testcontainers "$sources" "${cache:?}/testcontainers"
}
