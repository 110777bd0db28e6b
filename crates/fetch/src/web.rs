//! One request over HTTP/1.1, on a connection of its own.

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use milena_transport::{connect, resolve};

use crate::address::Server;
use crate::{FetchError, MAX_BYTES, PATIENCE};

/// Limit of the characters of a refusal in an error.
const QUOTED_LENGTH: usize = 200;

impl Server {
    /// Asks for the document, or sends a form.
    pub async fn request(
        &self,
        authorization: Option<String>,
        form: Option<String>,
    ) -> Result<Vec<u8>, FetchError> {
        let request = Request::builder().uri(&self.path).header(HOST, &self.authority);
        let mut request = request.header(ACCEPT, "application/json");
        if let Some(authorization) = authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = match form {
            None => request.body(Full::default()),
            Some(form) => request
                .method("POST")
                .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
                .body(Full::new(Bytes::from(form))),
        };
        let request = request.map_err(std::io::Error::other)?;
        let addresses = resolve((&*self.host, self.port)).await?;
        let mut stream = connect(&addresses, PATIENCE).await?;
        if let Some(tls) = &self.tls {
            stream = stream.encrypt(tls.clone(), &self.host).await?;
        }
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        let answering = async {
            let answer = sender.send_request(request).await?;
            let status = answer.status();
            let body = Limited::new(answer.into_body(), MAX_BYTES).collect().await;
            let body = body.map_err(|error| match error.downcast::<hyper::Error>() {
                Ok(error) => FetchError::Http(*error),
                Err(_) => FetchError::Long,
            })?;
            Ok((status, body.to_bytes()))
        };
        // The connection moves the bytes; its end shows in the answer.
        let (status, body) = tokio::select! {
            answered = answering => answered,
            Err(error) = connection => Err(FetchError::Http(error)),
        }?;
        if status == StatusCode::OK {
            return Ok(body.to_vec());
        }
        let body = String::from_utf8_lossy(&body);
        let body =
            body.split_whitespace().collect::<Vec<_>>().join(" ").chars().take(QUOTED_LENGTH).collect();
        Err(FetchError::Status { status: status.to_string(), body })
    }
}
