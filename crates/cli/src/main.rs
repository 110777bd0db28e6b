//! The `milena` binary. Its code is a library, which cargo can compile beside the crates that it depends on.

/// glibc's allocator keeps freed request buffers, which doubles resident memory under load.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    milena_cli::run()
}
