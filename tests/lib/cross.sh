# shellcheck shell=bash disable=SC2154  # cache.sh sets $repo and $cache.
# Builds for other platforms: Linux on aarch64, to be run under qemu-user, and macOS, which is only checked. Sourced by
# tests/run after cache.sh.
#
# prepare_aarch64 and check_macos return 0 on success, 2 when a tool is missing (the last line says what to install), and
# anything else on failure.

# Installs conda-forge's Rust, in the workspace's rust-version, with the source of its standard library. conda-forge has
# compiled standard libraries of other targets for some versions only, and they fit no other compiler.
fetch_rust() {
    from_conda "cross/rust-$1" --no-deps "rust=$1" "rust-src=$1" "rust-std-$(rustc --print host-tuple)=$1" &&
        [ -x "$cache/cross/rust-$1/bin/cargo" ]
}

# cross_cargo TARGET COMMAND ARGUMENT...: runs cargo for that target, with the installed Rust if it has the target.
cross_cargo() (
    local target=$1 command=$2 version options=()
    shift 2
    if [ ! -d "$(rustc --print target-libdir --target "$target")" ]; then
        version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' "$repo/Cargo.toml").0
        if ! fetch_rust "$version"; then
            echo "Rust has no standard library for $target (rustup target add $target, or install micromamba)"
            return 2
        fi
        # Building the standard library is an unstable feature of cargo.
        export PATH=$cache/cross/rust-$version/bin:$PATH RUSTC_BOOTSTRAP=1
        options=(-Zbuild-std)
    fi
    cd "$repo" || return 1
    # Both targets share the directory, so that macros and build scripts are compiled once.
    CARGO_TARGET_DIR=$cache/cross/target CARGO_INCREMENTAL=0 \
        cargo "$command" --locked --quiet --target "$target" "${options[@]}" "$@" </dev/null || return 1
)

# Leaves the binary at $cache/aarch64/milena, and at $cache/aarch64/emulated/milena a script that runs it here.
prepare_aarch64() { locked aarch64 build_aarch64; }

build_aarch64() {
    local target=aarch64-unknown-linux-gnu folder=$cache/aarch64 libraries=/usr/aarch64-linux-gnu
    if ! command -v aarch64-linux-gnu-gcc >/dev/null || ! command -v qemu-aarch64 >/dev/null ||
        [ ! -e $libraries/lib/libc.so ]; then
        echo "the tools for aarch64 are missing (Debian: apt-get install gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user)"
        return 2
    fi
    CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc \
        cross_cargo $target build -p milena-cli --bin milena || return
    mkdir -p "$folder/emulated" && ln -f "$cache/cross/target/$target/debug/milena" "$folder/milena" || return 1
    # The program chooses a tool by the name that it is called by, so the script passes its own name on.
    cat >"$folder/emulated/milena" <<SCRIPT
#!/bin/sh
exec qemu-aarch64 -L $libraries -0 "\$0" "$folder/milena" "\$@"
SCRIPT
    chmod +x "$folder/emulated/milena"
}

# check_macos [CARGO OPTION...]: type-checks and lints the workspace for macOS on Apple silicon. Nothing is linked or run.
check_macos() {
    local target=aarch64-apple-darwin library skipped=()
    # C code needs Apple's SDK. Cargo skips a build script whose `links` name has a table in the configuration.
    for library in mimalloc zstd lz4 "ring_core_$(sed -n '/^name = "ring"$/{n;s/[^0-9.]//g;y/./_/;p}' "$repo/Cargo.lock")_"; do
        skipped+=(--config "target.$target.$library.rustc-link-lib=[]")
    done
    cross_cargo $target clippy --workspace "${skipped[@]}" "$@" -- -D warnings
}
