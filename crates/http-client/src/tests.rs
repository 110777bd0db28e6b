//! Requests to servers on loopback that answer with given bytes.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use milena_tls::Settings;
use milena_tls::rustls::{ServerConnection, StreamOwned};

use crate::address::{Unencrypted, Url};
use crate::proxies::tests::read;
use crate::web::{Question, Web};

const KEYS: &str = "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nkeys";

/// A server with a list of answers for each connection, which it closes after the last without notice.
struct Server {
    port: u16,
    /// The requests so far.
    seen: Arc<Mutex<Vec<String>>>,
}

/// In a list of answers: the handshake of TLS happens here.
const TLS: &str = "TLS";

impl Server {
    fn new(connections: &[&[&str]]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = Self { port: listener.local_addr().unwrap().port(), seen: Arc::default() };
        let connections: Vec<Vec<_>> =
            connections.iter().map(|it| it.iter().map(ToString::to_string).collect()).collect();
        let seen = Arc::clone(&server.seen);
        std::thread::spawn(move || {
            for answers in connections {
                serve(listener.accept().unwrap().0, &answers, &seen);
            }
        });
        server
    }

    fn seen(&self) -> Vec<String> {
        self.seen.lock().unwrap().clone()
    }
}

fn serve(mut stream: TcpStream, answers: &[String], seen: &Mutex<Vec<String>>) {
    let (plain, encrypted) =
        answers.split_at(answers.iter().position(|it| it == TLS).unwrap_or(answers.len()));
    plain.iter().for_each(|it| answer(&mut stream, it, seen));
    if let [_, encrypted @ ..] = encrypted {
        let connection = ServerConnection::new(tls().server().unwrap().config).unwrap();
        let mut stream = StreamOwned::new(connection, stream);
        encrypted.iter().for_each(|it| answer(&mut stream, it, seen));
    }
}

fn answer(stream: &mut (impl Read + Write), answer: &str, seen: &Mutex<Vec<String>>) {
    let (mut reader, mut request) = (BufReader::new(&mut *stream), String::new());
    while !request.ends_with("\r\n\r\n") {
        if reader.read_line(&mut request).unwrap_or(0) == 0 {
            return;
        }
    }
    let length = request.lines().find_map(|it| it.strip_prefix("Content-Length: ")?.parse().ok());
    reader.take(length.unwrap_or(0)).read_to_string(&mut request).unwrap();
    seen.lock().unwrap().push(request);
    let _ = stream.write_all(answer.as_bytes()).and_then(|()| stream.flush());
}

/// Settings of both ends, with one certificate for `id.example` and `127.0.0.1`.
fn tls() -> Settings {
    static PEM: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| {
        let made = rcgen::generate_simple_self_signed(["id.example".into(), "127.0.0.1".into()]).unwrap();
        made.signing_key.serialize_pem() + &made.cert.pem()
    });
    let keys = ["ssl.keystore.key", "ssl.keystore.certificate.chain", "ssl.truststore.certificates"];
    Settings::collect(|key| keys.contains(&key).then(|| (key.to_owned(), PEM.clone())))
}

/// Asks with a login as often as `times` says, and returns the last result.
async fn ask(url: &str, form: Option<&str>, proxies: &str, times: usize) -> Result<String, String> {
    let url = Url::parse(url).unwrap();
    let (web, mut last) = (Web::new(&url, &tls(), Unencrypted::Anywhere).unwrap(), Ok(Vec::new()));
    for _ in 0..times {
        let question =
            Question { url: url.clone(), authorization: Some("login".into()), form: form.map(str::to_owned) };
        last = web.follow(question, &read(proxies)).await;
    }
    last.map(|it| String::from_utf8(it).unwrap()).map_err(|it| it.to_string())
}

async fn get(scheme: &str, server: &Server) -> Result<String, String> {
    ask(&format!("{scheme}://127.0.0.1:{}/keys", server.port), None, "", 1).await
}

fn redirect(status: u16, to: &str) -> String {
    format!("HTTP/1.1 {status} Moved\r\nLocation: {to}\r\nContent-Length: 0\r\n\r\n")
}

#[tokio::test]
async fn request_names_its_program_and_accepts_key_sets() {
    let server = Server::new(&[&[KEYS]]);
    assert_eq!(get("http", &server).await.as_deref(), Ok("keys"));
    for part in ["GET /keys HTTP/1.1\r\n", "\nUser-Agent: milena/", "application/jwk-set+json", "*/*"] {
        assert!(server.seen()[0].contains(part), "{part}");
    }
}

#[tokio::test]
async fn whole_answer_counts_however_the_server_closes_and_a_cut_one_does_not() {
    for (answer, want) in [
        (KEYS, Ok("keys")),
        ("HTTP/1.0 200 OK\r\n\r\nkeys", Ok("keys")),
        ("HTTP/1.1 201 Created\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nkeys\r\n0\r\n\r\n", Ok("keys")),
        (
            "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nkeys",
            Err("end of file before message length reached"),
        ),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nkeys\r\n", Err("unexpected EOF")),
        ("", Err("connection closed before message completed")),
        ("HTTP/1.0 404 Not Found\r\n\r\nno\n keys", Err("the server answers 404 Not Found: no keys")),
        (&format!("HTTP/1.0 200 OK\r\n\r\n{}", "k".repeat(2 << 20)), Err("it is longer than")),
    ] {
        for (scheme, answers) in [("http", &[answer][..]), ("https", &[TLS, answer])] {
            match (get(scheme, &Server::new(&[answers])).await, want) {
                (Err(found), Err(want)) => assert!(found.contains(want), "{scheme}: {found}"),
                (found, _) => assert_eq!(found.as_deref().map_err(|it| &**it), want, "{scheme}"),
            }
        }
    }
}

#[tokio::test]
async fn connection_is_kept_and_one_that_the_server_gives_up_is_replaced() {
    // The server takes no further connections than these.
    for connections in [&[&[KEYS, KEYS, KEYS][..]][..], &[&[KEYS], &[KEYS, ""], &[KEYS]]] {
        let url = format!("http://127.0.0.1:{}/", Server::new(connections).port);
        assert_eq!(ask(&url, None, "", 3).await.as_deref(), Ok("keys"));
    }
}

#[tokio::test]
async fn login_follows_a_redirect_only_on_its_own_server() {
    let other = Server::new(&[&[TLS, KEYS]]);
    let away = redirect(302, &format!("https://127.0.0.1:{}/c", other.port));
    let first = Server::new(&[&[&redirect(307, "b"), &away]]);
    let found = ask(&format!("http://127.0.0.1:{}/a", first.port), Some("x=1"), "", 1).await;
    assert_eq!(found.as_deref(), Ok("keys"));
    let facts = |it: &String| (it[..7].to_owned(), it.contains("login"), it.ends_with("x=1"));
    let seen: Vec<_> = [first.seen(), other.seen()].iter().flatten().map(facts).collect();
    let want = [("POST /a", true, true), ("POST /b", true, true), ("GET /c ", false, false)];
    assert_eq!(seen, want.map(|(line, has_login, has_form)| (line.to_owned(), has_login, has_form)));
}

#[tokio::test]
async fn redirect_that_fails_says_why() {
    let other = Server::new(&[&["HTTP/1.0 401 Unauthorized\r\n\r\n"]]);
    let to = format!("http://127.0.0.1:{}/", other.port);
    let (away, again) = (redirect(301, &format!("{to}?signature")), redirect(308, "/keys"));
    for (scheme, answers, to, want) in [
        ("https", &[TLS, &away][..], &*to, "it is not encrypted"),
        ("http", &[&*away], &to, "it asks for a login, which only the configured server gets"),
        ("http", &[&*again; 11], "/keys", "there are too many redirects"),
    ] {
        let found = get(scheme, &Server::new(&[answers])).await;
        assert_eq!(found, Err(format!("the server redirects to {to:?}: {want}")));
    }
    assert_eq!(other.seen().len(), 1);
}

#[tokio::test]
async fn proxy_gets_its_own_login_and_a_tunnel_for_an_encrypted_server() {
    let open = "HTTP/1.1 200 Connection established\r\n\r\n";
    let proxy =
        Server::new(&[&[KEYS], &[open, TLS, KEYS], &["HTTP/1.1 403 Forbidden\r\n\r\n"], &[open, TLS, KEYS]]);
    let port = proxy.port;
    let proxies = format!("http_proxy=a:b%40@127.0.0.1:{port} https_proxy=http://a:b%40@127.0.0.1:{port}");
    for url in ["http://id.example/keys", "https://id.example/keys"] {
        assert_eq!(ask(url, None, &proxies, 1).await.as_deref(), Ok("keys"));
    }
    let facts = |it: &String| {
        let line = it.split(" HTTP").next().unwrap();
        format!("{line} {} {}", it.contains("Proxy-Authorization: Basic YTpiQA=="), it.contains("login"))
    };
    assert_eq!(
        proxy.seen().iter().map(facts).collect::<Vec<_>>(),
        ["GET http://id.example/keys true true", "CONNECT id.example:443 true false", "GET /keys false true"]
    );
    assert_eq!(
        ask("https://id.example/keys", None, &proxies, 1).await,
        Err(format!(
            "the proxy of https_proxy (127.0.0.1:{port}): it answers 403 Forbidden for id.example:443"
        ))
    );
    let error = ask("https://other.example/keys", None, &proxies, 1).await.unwrap_err();
    assert!(error.starts_with("the server's certificate is not accepted"), "{error}");
}
