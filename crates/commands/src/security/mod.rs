//! `milena security`, except `check`, which needs the broker and is in crate `cli`.

pub mod explain;
pub mod init;
mod init_files;
mod password;
pub mod user;
