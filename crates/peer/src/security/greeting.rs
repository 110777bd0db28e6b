//! The first bytes of both ends on an encrypted connection, with which they prove that they are nodes.
//!
//! The node that has opened the connection sends a version, its node id, and its proofs with the names of their
//! secrets. The other one answers with the position of the proof that it accepts, counted from 1, and its own proof; or
//! with 0 and no proof if the certificates suffice. If it does not accept the connection, it closes it.

use std::io::{self, ErrorKind};

use milena_quorum::NodeId;
use milena_security::{Code, Proof};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Version of these messages.
const VERSION: u8 = 1;
/// Most proofs in a message.
const MOST: usize = 4;

/// What the opening node says about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Greeting {
    pub(super) node: NodeId,
    pub(super) proofs: Vec<Proof>,
}

impl Greeting {
    pub(super) async fn send(&self, to: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let mut message = vec![VERSION];
        message.extend(self.node.0.to_be_bytes());
        let named = self.proofs.iter().filter(|proof| u8::try_from(proof.name.len()).is_ok()).take(MOST);
        message.push(named.clone().count() as u8);
        for proof in named {
            message.push(proof.name.len() as u8);
            message.extend(proof.name.as_bytes());
            message.extend(proof.code);
        }
        to.write_all(&message).await?;
        to.flush().await
    }

    pub(super) async fn receive(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        if from.read_u8().await? != VERSION {
            return Err(invalid("it begins in a way that this release does not know"));
        }
        let node = NodeId(from.read_u64().await?);
        let count = usize::from(from.read_u8().await?);
        if count > MOST {
            return Err(invalid("it has too many proofs"));
        }
        let mut proofs = Vec::new();
        for _ in 0..count {
            let mut name = vec![0; from.read_u8().await?.into()];
            from.read_exact(&mut name).await?;
            let name = String::from_utf8(name).map_err(|_| invalid("the name of a secret is no text"))?;
            let mut code = Code::default();
            from.read_exact(&mut code).await?;
            proofs.push(Proof { name, code });
        }
        Ok(Self { node, proofs })
    }
}

/// The answer to a node that is let in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Answer {
    /// The certificates suffice for authentication.
    ByCertificate,
    /// Accepts the proof at this position, and proves the same secret.
    BySecret(usize, Code),
}

impl Answer {
    pub(super) async fn send(self, to: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let (first, code) = match self {
            Self::ByCertificate => (0, Code::default()),
            Self::BySecret(at, code) => (at as u8 + 1, code),
        };
        let mut message = vec![first];
        message.extend(code);
        to.write_all(&message).await?;
        to.flush().await
    }

    pub(super) async fn receive(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let first = usize::from(from.read_u8().await?);
        let mut code = Code::default();
        from.read_exact(&mut code).await?;
        Ok(first.checked_sub(1).map_or(Self::ByCertificate, |at| Self::BySecret(at, code)))
    }
}

fn invalid(reason: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn greeting_with_any_byte_changed_proves_nothing() {
        let secrets = milena_security::NodeSecrets::new([("admin".to_owned(), "secret".into())], []);
        let mut whole = Vec::new();
        Greeting { node: NodeId(7), proofs: secrets.prove(&[1; 32], 7) }.send(&mut whole).await.unwrap();
        for (at, byte) in (0..whole.len()).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
            let mut bytes = whole.clone();
            bytes[at] = byte;
            let read = Greeting::receive(&mut &bytes[..]).await;
            let is_node = read.is_ok_and(|it| secrets.judge(&[1; 32], it.node.0, &it.proofs).is_some());
            assert_eq!(is_node, bytes == whole, "byte {at} = {byte}");
        }
    }

    #[tokio::test]
    async fn messages_are_read_as_they_were_written() {
        let proof = |name: &str, byte| Proof { name: name.to_owned(), code: [byte; 32] };
        for proofs in [vec![], vec![proof("", 1)], vec![proof("admin", 2), proof("ä", 3)]] {
            let greeting = Greeting { node: NodeId(7), proofs };
            let mut bytes = Vec::new();
            greeting.send(&mut bytes).await.unwrap();
            assert_eq!(Greeting::receive(&mut &bytes[..]).await.unwrap(), greeting);
            for end in 0..bytes.len() {
                assert!(Greeting::receive(&mut &bytes[..end]).await.is_err(), "cut at {end}");
            }
        }
        for answer in [Answer::ByCertificate, Answer::BySecret(0, [4; 32]), Answer::BySecret(3, [5; 32])] {
            let mut bytes = Vec::new();
            answer.send(&mut bytes).await.unwrap();
            assert_eq!(Answer::receive(&mut &bytes[..]).await.unwrap(), answer);
        }
    }
}
