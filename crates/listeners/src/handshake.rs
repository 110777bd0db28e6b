//! The beginning of a connection: plain, or the handshake of TLS.
//!
//! The first byte of a client is looked at before anything is sent. An answer in the wrong protocol does harm: Java's
//! clients read the alert of TLS as the length of a response, and allocate 350 MB for it.

use std::io;
use std::time::Duration;

use milena_tls::rustls::{AlertDescription, Error};
use milena_transport::{Accepted, Stream};
use tokio::time::timeout;

use crate::tls::ListenerTls;

/// Longest time from the acceptance of a connection to the end of the handshake.
const TIMEOUT: Duration = Duration::from_secs(10);

/// First byte of a client that speaks TLS.
pub const TLS: u8 = 0x16;

/// The hint about a client that speaks TLS to an unencrypted listener.
pub const LOOKS_LIKE_TLS: &str = "; it looks like TLS, but this listener is PLAINTEXT";

/// Why a connection ended in its handshake.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The client disconnected before it sent anything, as load balancers do when they check a port.
    #[error("closed by the client")]
    Silent,
    /// The client does not speak TLS.
    #[error("{0}")]
    NotTls(&'static str),
    /// The client and this listener do not agree.
    #[error("{}", explain(.0))]
    Tls(Error),
    /// The client did not finish in time.
    #[error("no TLS handshake within {} s", TIMEOUT.as_secs())]
    Slow,
    /// The socket failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Prepares a connection for requests: encrypted, if the listener is.
pub async fn open(accepted: Accepted, tls: Option<&ListenerTls>) -> Result<Stream, HandshakeError> {
    let stream = match tls {
        None => accepted.open().await?,
        // Boxed, so that the task of an unencrypted connection reserves no memory for a handshake.
        Some(tls) => {
            timeout(TIMEOUT, Box::pin(encrypt(accepted, tls))).await.unwrap_or(Err(HandshakeError::Slow))?
        }
    };
    stream.set_keepalive()?;
    Ok(stream)
}

async fn encrypt(accepted: Accepted, tls: &ListenerTls) -> Result<Stream, HandshakeError> {
    let mut first = [0; 4];
    match accepted.peek(&mut first).await? {
        0 => return Err(HandshakeError::Silent),
        _ if first[0] != TLS => return Err(HandshakeError::NotTls(unencrypted(first))),
        _ => {}
    }
    accepted.open_tls(tls.config()).await.map_err(|error| {
        match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
            Some(inner) => HandshakeError::Tls(inner.clone()),
            None => HandshakeError::Io(error),
        }
    })
}

/// The protocol that the first four bytes look like if they are not a valid length.
pub fn foreign_protocol(prefix: [u8; 4]) -> &'static str {
    match &prefix {
        b"GET " | b"POST" | b"HEAD" | b"PUT " | b"DELE" | b"OPTI" | b"PATC" | b"CONN" | b"PRI " => {
            "; it looks like HTTP, but this is a Kafka listener"
        }
        b"PROX" | b"\r\n\r\n" => "; it looks like the PROXY protocol, which must be off for a Kafka listener",
        b"SSH-" => "; it looks like SSH, but this is a Kafka listener",
        [0x16, 0x03, ..] => LOOKS_LIKE_TLS,
        _ => "",
    }
}

/// What a client seems to speak that does not begin with TLS.
fn unencrypted(first: [u8; 4]) -> &'static str {
    match foreign_protocol(first) {
        // The length of a request.
        "" if first[0] == 0 => "it looks like a Kafka client without TLS",
        "" => "it is an unknown protocol",
        hint => hint.trim_start_matches("; "),
    }
}

/// The error in words that lead to its cause. Most of them come from the client's settings.
fn explain(error: &Error) -> String {
    use AlertDescription::{BadCertificate, CertificateExpired, CertificateUnknown, UnknownCA};
    let hint = match error {
        Error::AlertReceived(UnknownCA | BadCertificate | CertificateUnknown) => {
            "the client does not trust this listener's certificate, or the certificate lacks the name that the client uses"
        }
        Error::AlertReceived(CertificateExpired) => {
            "the client says that this listener's certificate has expired"
        }
        // Some clients, such as librdkafka, show no certificate of an authority that is not in the truststore.
        Error::NoCertificatesPresented => {
            "the client shows no certificate of a trusted authority, and ssl.client.auth is required"
        }
        Error::InvalidCertificate(why) => {
            return format!("the client's certificate is not accepted ({})", milena_tls::reason(why));
        }
        Error::PeerIncompatible(_) => {
            "the client offers no TLS version or cipher suite that this listener has"
        }
        _ => return error.to_string(),
    };
    format!("{hint} ({error})")
}

#[cfg(test)]
mod tests {
    use milena_tls::{Certificate, Settings};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::tls::tests::{certificate, load};
    use milena_server_common::testing::connected;

    #[tokio::test]
    async fn client_with_a_trusted_certificate_is_known_by_its_subject() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("both.pem");
        std::fs::write(&file, certificate("both")).unwrap();
        let path = file.display().to_string();
        let tls = load(&[
            ("ssl.keystore.location", &path),
            ("ssl.truststore.location", &path),
            ("ssl.client.auth", "requested"),
        ]);
        for (has_certificate, want) in [(true, Some("CN=both")), (false, None)] {
            let is_set =
                |key: &str| key == "ssl.truststore.location" || has_certificate && key.contains("location");
            let client =
                Settings::collect(|key| is_set(key).then(|| (key.to_owned(), path.clone()))).client();
            let (stream, accepted) = connected().await;
            let (stream, opened) =
                tokio::join!(stream.encrypt(client.unwrap().config, "localhost"), open(accepted, Some(&tls)));
            let (mut stream, mut opened) = (stream.unwrap(), opened.unwrap());
            let subject = opened.peer_certificate().map(|it| Certificate::read(it).unwrap().subject);
            assert_eq!(subject.as_deref(), want);

            // More than TLS buffers: what is written must arrive without a further write.
            let sent = vec![7; 1 << 20];
            let mut received = vec![0; sent.len()];
            let write = async {
                opened.write_all(&sent).await.unwrap();
                opened.flush().await.unwrap();
            };
            tokio::join!(write, async { stream.read_exact(&mut received).await.unwrap() });
            assert!(received == sent);
            opened.announce_end();
            drop(opened);
            assert_eq!(stream.read(&mut [0]).await.unwrap(), 0, "an end without notice would be an error");
        }
    }

    #[tokio::test]
    async fn client_without_tls_is_disconnected_before_anything_is_sent() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("broker.pem");
        std::fs::write(&file, certificate("broker")).unwrap();
        let tls = load(&[("ssl.keystore.location", &file.display().to_string())]);
        for (first, want) in [
            (&[0, 0, 0, 31][..], "it looks like a Kafka client without TLS"),
            (b"GET / HTTP/1.1", "it looks like HTTP, but this is a Kafka listener"),
            (&[7, 0, 0, 0], "it is an unknown protocol"),
            (&[], "closed by the client"),
        ] {
            let (mut client, accepted) = connected().await;
            client.write_all(first).await.unwrap();
            if first.is_empty() {
                client.shutdown().await.unwrap();
            }
            assert_eq!(open(accepted, Some(&tls)).await.unwrap_err().to_string(), want);
            // With unread input, the kernel resets the connection.
            let mut answer = Vec::new();
            let _ = client.read_to_end(&mut answer).await;
            assert_eq!(answer, b"");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn client_that_says_nothing_is_disconnected_after_ten_seconds() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("broker.pem");
        std::fs::write(&file, certificate("broker")).unwrap();
        let tls = load(&[("ssl.keystore.location", &file.display().to_string())]);
        let (_client, accepted) = connected().await;
        assert!(matches!(open(accepted, Some(&tls)).await, Err(HandshakeError::Slow)));
    }
}
