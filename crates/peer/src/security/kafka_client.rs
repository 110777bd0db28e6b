//! Tells a client of Kafka that this port does not serve it (KIP-919). After a closed connection it would try again
//! until its time-out, as if the controller were dead. It learns nothing about the cluster.

use std::io::{self, ErrorKind};

use bytes::Bytes;
use milena_wire::api_versions::{ApiVersion, ApiVersionsResponse};
use milena_wire::describe_cluster::DescribeClusterResponse;
use milena_wire::frame::encode_response;
use milena_wire::sasl_handshake::SaslHandshakeResponse;
use milena_wire::{ApiKey, ErrorCode, Reader, RequestHeader};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The size of a small request begins with this byte. No connection of a node does.
pub(super) const FIRST_BYTE: u8 = 0;
const LONGEST_REQUEST: u32 = 1024;
const ADVICE: &str =
    "this port serves only other nodes; use --bootstrap-server (bootstrap.servers) with a broker";

/// Answers until the client leaves; the caller limits the time. [`FIRST_BYTE`] has been read.
pub(super) async fn refuse(stream: impl AsyncRead + AsyncWrite) -> io::Result<()> {
    let (from, mut to) = tokio::io::split(stream);
    let mut from = [FIRST_BYTE].as_slice().chain(from);
    loop {
        let size =
            Some(from.read_u32().await?).filter(|it| *it <= LONGEST_REQUEST).ok_or(ErrorKind::InvalidData)?;
        let mut request = vec![0; size as usize];
        from.read_exact(&mut request).await?;
        to.write_all(&answer(request.into()).ok_or(ErrorKind::InvalidData)?.concat()).await?;
        to.flush().await?;
    }
}

fn answer(request: Bytes) -> Option<Vec<Bytes>> {
    let header = RequestHeader::decode(&mut Reader::new(request)).ok()?;
    let (version, id) = (header.api_version, header.correlation_id);
    let encoded = match header.api()? {
        ApiKey::ApiVersions => {
            let api_keys =
                [(ApiKey::SaslHandshake, 1), (ApiKey::ApiVersions, 0), (ApiKey::DescribeCluster, 1)]
                    .map(|(api, max_version)| ApiVersion { api_key: api.code(), min_version: 0, max_version })
                    .into();
            let error_code = if version == 0 { 0 } else { ErrorCode::UnsupportedVersion.code() };
            encode_response(&ApiVersionsResponse { error_code, api_keys, ..Default::default() }, 0, id)
        }
        ApiKey::DescribeCluster if version == 1 => {
            let (error_code, error_message) =
                (ErrorCode::UnsupportedEndpointType.code(), Some(ADVICE.into()));
            encode_response(
                &DescribeClusterResponse { error_code, error_message, ..Default::default() },
                1,
                id,
            )
        }
        // Clients print the mechanisms, and the response has no other text.
        ApiKey::SaslHandshake => {
            let (error_code, mechanisms) = (ErrorCode::UnsupportedSaslMechanism.code(), vec![ADVICE.into()]);
            encode_response(&SaslHandshakeResponse { error_code, mechanisms }, 1, id)
        }
        _ => return None,
    };
    encoded.ok()
}
