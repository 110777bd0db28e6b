use milena_cluster::Committed;
use milena_config::BrokerConfig;
use milena_listeners::sasl_settings::SaslSettings;
use milena_security::{Mechanism, Principal};
use milena_server_common::clock;
use milena_wire::sasl_authenticate::SaslAuthenticateRequest;
use milena_wire::{Reader, frame};

use super::*;
use crate::api::response::{Outcome, Responder};

const PLAIN: Mechanism = Mechanism::Plain;

/// A session of `jack` that began now, and lasts as `limits` say.
fn session(limits: &[(&str, &str)]) -> Result<Arc<SessionLogin>, String> {
    let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required user_jack=\"pail\" user_jill=\"water\";";
    let settings = [
        ("listeners", "SASL_PLAINTEXT://:9092"),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512"),
        ("listener.name.sasl_plaintext.plain.sasl.jaas.config", jaas),
        ("connection.failed.authentication.delay.ms", "0"),
    ];
    let settings = settings.iter().chain(limits).map(|(name, value)| (name.to_string(), value.to_string()));
    let config = BrokerConfig::new(settings.collect()).unwrap();
    let settings =
        SaslSettings::load(&config, &config.listeners().bind[0]).map_err(|error| error.to_string())?;
    let sasl = Arc::new(ListenerSasl::new(settings.unwrap(), Committed::new()));
    let identity = sasl.identity(Principal::user("jack"), &Login::new(PLAIN, [0; 17]), None, None);
    Ok(Arc::new(SessionLogin::new([127, 0, 0, 1].into(), sasl, identity)))
}

/// Logs in anew with PLAIN. Returns the code, message and lifetime of the response.
async fn log_in(session: &Arc<SessionLogin>, user: &str, password: &str) -> (i16, String, i64) {
    assert_eq!(session.handshake("PLAIN").expect("a login may begin").error_code, 0);
    let token = Bytes::from(format!("\0{user}\0{password}"));
    let Some(Started::BlocksLater(gate)) = session.authenticate(token, Responder::new(1, 7)) else {
        panic!("later requests do not wait");
    };
    let Started::Done(Outcome::Answer(slices)) = gate.await else { panic!("there is an answer") };
    let answer = Reader::new(Bytes::from(slices.concat()).slice(4..));
    let (_, it) = frame::decode_response::<SaslAuthenticateRequest>(&mut { answer }, 1).unwrap();
    (it.error_code, it.error_message.unwrap_or_default().to_string(), it.session_lifetime_ms)
}

#[tokio::test(start_paused = true)]
async fn login_that_is_repeated_in_time_goes_on() {
    let session = session(&[("connections.max.reauth.ms", "10000")]).unwrap();
    for _ in 0..3 {
        tokio::time::advance(Duration::from_secs(9)).await;
        assert!(!session.is_over());
        let (code, _, lifetime) = log_in(&session, "jack", "pail").await;
        assert_eq!((code, lifetime), (0, 10_000));
        assert!(session.handshake("PLAIN").is_none(), "twice in a second");
    }
    tokio::time::advance(Duration::from_secs(10)).await;
    assert!(session.is_over());
    // Even then it is not too late.
    assert_eq!(log_in(&session, "jack", "pail").await.0, 0);
    assert!(!session.is_over() && session.refused().is_none());
}

#[tokio::test(start_paused = true)]
async fn session_ends_when_its_client_becomes_another() {
    for (user, password, told, logged) in [
        ("jill", "water", "User:jill by PLAIN", "User:jill by PLAIN on a connection of User:jack by PLAIN"),
        ("jack", "water", "Invalid username or password", "the password is wrong"),
    ] {
        let session = session(&[("connections.max.reauth.ms", "10000")]).unwrap();
        let (code, message, _) = log_in(&session, user, password).await;
        assert!(code == 58 && message.contains(told), "{code} {message}");
        assert!(session.is_over());
        session.revoked().await;
        assert!(session.refused().unwrap().to_string().contains(logged));
    }
}

#[tokio::test]
async fn lifetimes_are_of_a_mechanism_a_listener_or_all() {
    const OWN: &str = "listener.name.sasl_plaintext.connections.max.reauth.ms";
    const OF_PLAIN: &str = "listener.name.sasl_plaintext.plain.connections.max.reauth.ms";
    const OF_SCRAM: &str = "listener.name.sasl_plaintext.scram-sha-512.connections.max.reauth.ms";
    const ALL: &str = "connections.max.reauth.ms";
    for (limits, want) in [
        (&[][..], None),
        (&[(ALL, "5")], Some(5)),
        (&[(ALL, "5"), (OWN, "6")], Some(6)),
        (&[(ALL, "5"), (OWN, "6"), (OF_PLAIN, "7")], Some(7)),
        (&[(ALL, "5"), (OF_PLAIN, "0")], None),
        (&[(OF_SCRAM, "5")], None),
    ] {
        let session = session(limits).unwrap();
        let lifetime = session.sasl.lifetime(&session.state().identity);
        assert_eq!(lifetime, want.map(Duration::from_millis), "{limits:?}");
        // Without an end there is nothing to repeat.
        assert_eq!(session.handshake("PLAIN").is_some(), want.is_some());
    }
    let refused = session(&[(OWN, "an hour")]).err().unwrap();
    assert_eq!(refused, format!("{OWN}=\"an hour\": expected a number of milliseconds, or 0 for no limit"));
}

#[tokio::test]
async fn a_token_ends_a_session_unless_the_settings_do_so_before() {
    let now = clock::unix_ms() as u64;
    for (limit, ends_ms, want_ms) in [
        ("0", now + 60_000, 50_000..=60_000),
        ("7000", now + 60_000, 7_000..=7_000),
        ("90000", now + 60_000, 50_000..=60_000),
        // It was accepted, as the clocks may differ; 0 would mean for ever.
        ("0", now - 1, 1..=1),
        ("0", u64::MAX, 1 << 40..=1 << 42),
    ] {
        let session = session(&[("connections.max.reauth.ms", limit)]).unwrap();
        let identity =
            session.sasl.identity(Principal::user("jack"), &Login::new(PLAIN, [0; 17]), Some(ends_ms), None);
        let lifetime = session.sasl.lifetime(&identity).unwrap().as_millis();
        assert!(want_ms.contains(&lifetime), "{limit} {ends_ms}: {lifetime}");
    }
}
