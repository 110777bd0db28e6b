//! Probes and metrics over HTTP.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Instant;

use crate::common::{Broker, PAUSE, TIMEOUT, batch, bytes, free_ports};
use tempfile::TempDir;

/// Status line and body of the response to one request.
fn get(address: SocketAddr, line: &str) -> (String, String) {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "{line} HTTP/1.0\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.lines().next().unwrap().to_owned(), body.to_owned())
}

fn broker() -> (TempDir, Broker, SocketAddr) {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path(), &["milena.http.listener=127.0.0.1:0"]);
    let address = broker.http_address().unwrap();
    (dir, broker, address)
}

#[test]
fn a_broker_that_serves_clients_is_alive_and_ready() {
    let (_dir, broker, address) = broker();
    broker.connect().create_topic("t", 3);
    for path in ["/livez", "/readyz", "/safe-to-stop"] {
        let (status, body) = get(address, &format!("GET {path}"));
        assert_eq!(status, "HTTP/1.0 200 OK", "{path}: {body}");
    }
}

/// Status code and body of the response to one request, on a connection that stays open.
fn ask(connection: &mut BufReader<TcpStream>, path: &str) -> (u16, String) {
    write!(connection.get_mut(), "GET {path} HTTP/1.1\r\nhost: probe\r\n\r\n").unwrap();
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert_ne!(connection.read_line(&mut head).unwrap(), 0, "closed after {head:?}");
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
    let mut body = vec![0; length.parse().unwrap()];
    connection.read_exact(&mut body).unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), String::from_utf8(body).unwrap())
}

/// If it were reported as dead, a liveness probe would restart it, and the next process would wait just as long.
#[test]
fn node_that_waits_for_others_is_alive_but_not_ready() {
    let [first, second, http] = free_ports();
    let start = |id: i32, peer: SocketAddr, http: String| {
        let dir = TempDir::new().unwrap();
        let settings = [
            format!("node.id={id}"),
            format!("milena.peer.listener={peer}"),
            format!("controller.quorum.voters=1@{first},2@{second}"),
            format!("milena.http.listener={http}"),
        ];
        let broker = Broker::start(dir.path(), &settings.each_ref().map(String::as_str));
        (dir, broker)
    };
    std::thread::scope(|threads| {
        let waiting = threads.spawn(|| start(1, first, http.to_string()));
        let began = Instant::now();
        let stream = loop {
            match TcpStream::connect(http) {
                Ok(stream) => break stream,
                Err(error) => assert!(began.elapsed() < TIMEOUT, "{error}"),
            }
            std::thread::sleep(PAUSE);
        };
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let mut prober = BufReader::new(stream);
        assert_eq!(ask(&mut prober, "/livez").0, 200);
        let missing = "2 of 2 voters to found the cluster; no answer from 2@";
        let want = (503, format!("not ready\n- starting: waiting for {missing}{second}\n"));
        while ask(&mut prober, "/readyz") != want {
            assert!(began.elapsed() < TIMEOUT, "{:?}", ask(&mut prober, "/readyz"));
            std::thread::sleep(PAUSE);
        }
        assert_eq!(ask(&mut prober, "/safe-to-stop"), want);
        assert!(ask(&mut prober, "/metrics").1.contains("milena_build_info"));

        let other = start(2, second, String::new());
        let started = waiting.join().unwrap();
        while ask(&mut prober, "/readyz") != (200, "ready\n".to_owned()) {
            assert!(began.elapsed() < TIMEOUT, "{:?}", ask(&mut prober, "/readyz"));
            std::thread::sleep(PAUSE);
        }
        threads.spawn(move || other.1.stop());
        started.1.stop();
    });
}

#[test]
fn unknown_paths_and_methods_are_refused() {
    let (_dir, _broker, address) = broker();
    assert_eq!(get(address, "GET /nothing").0, "HTTP/1.0 404 Not Found");
    assert_eq!(get(address, "POST /metrics").0, "HTTP/1.0 405 Method Not Allowed");
}

#[test]
fn metrics_count_what_clients_do() {
    let (_dir, broker, address) = broker();
    let mut connection = broker.connect();
    connection.create_topic("t", 2);
    let sent = bytes(batch(&["a", "b", "c"]));
    let size = sent.len();
    assert_eq!(connection.produce("t", sent).error_code, 0);
    let (_, page) = get(address, "GET /metrics");
    for line in [
        "kafka_server_brokertopicmetrics_messagesin_total 3".to_owned(),
        "kafka_server_brokertopicmetrics_messagesin_total{topic=\"t\"} 3".to_owned(),
        format!("kafka_server_brokertopicmetrics_bytesin_total {size}"),
        "kafka_server_replicamanager_leadercount 2".to_owned(),
        "kafka_server_replicamanager_underreplicatedpartitions 0".to_owned(),
        "kafka_server_replicamanager_offlinereplicacount 0".to_owned(),
        "kafka_controller_kafkacontroller_activecontrollercount 1".to_owned(),
        "kafka_controller_kafkacontroller_offlinepartitionscount 0".to_owned(),
        "kafka_cluster_partition_insyncreplicascount{topic=\"t\",partition=\"1\"} 1".to_owned(),
        "kafka_topic_partition_current_offset{topic=\"t\",partition=\"0\"} 3".to_owned(),
        "kafka_log_log_logendoffset{topic=\"t\",partition=\"0\"} 3".to_owned(),
        "kafka_network_requestmetrics_requests_total{request=\"Produce\"} 1".to_owned(),
        "kafka_server_socket_server_metrics_connection_count 1".to_owned(),
    ] {
        assert!(page.lines().any(|it| it == line), "{line} is missing from\n{page}");
    }
    for family in page.lines().filter_map(|line| line.strip_prefix("# TYPE ")) {
        let name = family.split(' ').next().unwrap();
        assert_eq!(page.matches(&format!("# TYPE {name} ")).count(), 1, "{name} is one family");
    }
}

#[test]
fn a_taken_port_is_only_an_error_if_it_was_configured() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let loaded =
        |set: Vec<String>| milena_config::load::Sources { set, ..Default::default() }.load().unwrap();
    let dir = TempDir::new().unwrap();
    let mut set = vec![
        format!("log.dirs={}", dir.path().display()),
        "listeners=PLAINTEXT://127.0.0.1:0".to_owned(),
        format!("milena.http.listener={address}"),
    ];
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let refused = runtime.block_on(milena_broker::Server::start(loaded(set.clone()), runtime.handle()));
    let message = refused.err().map(|error| error.to_string()).unwrap_or_default();
    assert!(message.starts_with(&format!("milena.http.listener: cannot listen on {address}: ")), "{message}");
    set[2] = "milena.http.listener=".to_owned();
    let started = runtime.block_on(milena_broker::Server::start(loaded(set), runtime.handle())).unwrap();
    assert_eq!(started.http_address(), None);
    runtime.block_on(started.stop());
}
