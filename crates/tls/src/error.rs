//! What can be wrong with settings of TLS, and what to do about it.

use std::io;
use std::path::PathBuf;

/// What [`crate::reason`] says about a certificate that is signed with SHA-1.
pub const WEAK_SIGNATURE: &str =
    "it is signed by an algorithm that is not supported, such as SHA-1; sign it again with SHA-256";

/// A setting from which no TLS configuration can be made. Its text never contains a password or a key.
#[derive(Debug, thiserror::Error)]
#[error("{setting}: {}{problem}", .file.as_ref().map(|file| format!("{}: ", file.display())).unwrap_or_default())]
pub struct Error {
    /// Full name of the setting, with the prefix of its listener if it has one.
    pub setting: String,
    /// The file that it names.
    pub file: Option<PathBuf>,
    pub problem: Problem,
}

/// What is wrong with a setting or with the file that it names.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    /// The file cannot be read.
    #[error("cannot be read: {0}")]
    Unreadable(#[from] io::Error),
    /// The file has no content, perhaps because it is being written.
    #[error("is empty")]
    Empty,
    /// The file has none of the known formats.
    #[error("is neither PEM nor PKCS12 nor JKS")]
    UnknownFormat,
    /// A key store of Java's format for secret keys.
    #[error(
        "is a key store of the format JCEKS; convert it with: keytool -importkeystore -srckeystore OLD -destkeystore \
         NEW -deststoretype PKCS12"
    )]
    Jceks,
    /// A JKS file cannot be read to its end.
    #[error("is an incomplete or damaged JKS file")]
    Jks,
    /// A section of a PEM text is damaged.
    #[error("the PEM section {0:?} is incomplete or damaged")]
    Pem(String),
    /// A PKCS12 file is damaged or uses an unknown cipher.
    #[error("is damaged, or encrypted in a way that is not supported: {0}")]
    Pkcs12(String),
    /// The password of a store or of an encrypted key is missing.
    #[error("needs a password; set {0}")]
    PasswordMissing(&'static str),
    /// The password of a store or of an encrypted key is wrong.
    #[error("cannot be opened with the password in {0}")]
    PasswordWrong(&'static str),
    /// An encrypted key in a format that is too old.
    #[error(
        "the private key is encrypted in a way that is not supported; convert it with: openssl pkcs8 -topk8 -v2 aes-256-cbc \
         -in OLD -out NEW"
    )]
    OldEncryption,
    /// There is no private key.
    #[error("contains no private key")]
    NoKey,
    /// The private key has an algorithm or size that is not supported.
    #[error(
        "the private key is not supported: {0}; use RSA with 2048 bits or more, or EC with P-256 or P-384"
    )]
    KeyNotSupported(rustls::Error),
    /// There is no certificate.
    #[error("contains no certificate")]
    NoCertificate,
    /// A certificate cannot be read.
    #[error("contains a damaged certificate")]
    Certificate,
    /// No certificate has the public key that belongs to the private key.
    #[error("the private key belongs to none of the certificates; check that both are of the same renewal")]
    KeyDoesNotFit,
    /// There is no truststore, and the machine trusts no authority.
    #[error("is not set, and this machine has no list of trusted authorities; set it")]
    NoAuthorities,
    /// A renewed certificate has expired or is not valid yet.
    #[error("the renewed certificate has expired or is not valid yet")]
    NotValidNow,
    /// A renewed certificate lacks an authority that was served with the old one.
    #[error(
        "the renewed certificate lacks that of its intermediate authority {0}, which clients need; add it to the file"
    )]
    LostIntermediate(String),
    /// A renewed certificate has another subject.
    #[error("the renewed certificate has another subject; to allow that, set this to true")]
    OtherSubject,
    #[error(
        "the renewed certificate lacks alternative names of the old one; to allow that, set this to true"
    )]
    LostNames,
    /// A setting is missing that this one needs.
    #[error("needs {0} as well")]
    Needs(&'static str),
    /// Two settings exclude each other.
    #[error("cannot be used together with {0}; remove one of them")]
    Excludes(&'static str),
    /// The value is not one of the possible ones.
    #[error("{value:?} is not supported; use {valid}")]
    Value {
        /// As given.
        value: String,
        /// The possible values.
        valid: String,
    },
    /// rustls does not accept the configuration.
    #[error("{0}")]
    Rustls(#[from] rustls::Error),
}
