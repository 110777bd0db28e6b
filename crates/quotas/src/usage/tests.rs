use super::*;
use crate::{Limit, Name, QuotaKind, Quotas};

const KIND: QuotaKind = QuotaKind::ProducerByteRate;
const WINDOW: Duration = Duration::from_secs(10);

fn seconds(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds)
}

/// The quota of a client id by the default of all.
fn held(client_id: &str, limit: f64) -> Held {
    let mut quotas = Quotas::default();
    quotas.set(Entity::of_client(None, Some(Name::Default)), KIND, Limit::new(KIND, limit).ok());
    quotas.of_client(KIND, "u", client_id).unwrap()
}

#[test]
fn client_uses_a_window_at_once_and_waits_for_the_rest() {
    let (mut usage, held) = (Usage::new(WINDOW, None), held("c", 100.0));
    for (now, amount, wait, room) in [
        (0.0, 400.0, 0.0, 600.0),
        (0.0, 600.0, 0.0, 0.0),
        (0.0, 100.0, 1.0, 0.0),
        // Half of it has passed.
        (0.5, 0.0, 0.5, 0.0),
        (0.5, 300.0, 3.5, 0.0),
        (4.0, 0.0, 0.0, 0.0),
        (5.0, 0.0, 0.0, 100.0),
        // What was not used in a long pause is not kept beyond a window.
        (1000.0, 0.0, 0.0, 1000.0),
        (1000.0, 1_000_000.0, 9990.0, 0.0),
    ] {
        assert_eq!(usage.spend(&held, amount, seconds(now)), seconds(wait), "{amount} at {now}");
        assert_eq!(usage.wait(&held, seconds(now)), seconds(wait), "{amount} at {now}");
        assert!((usage.room(&held, seconds(now)) - room).abs() < 1e-6, "{amount} at {now}");
    }
}

#[test]
fn bounded_wait_forgives_the_rest() {
    let (mut usage, held) = (Usage::new(WINDOW, Some(seconds(1.0))), held("c", 100.0));
    assert_eq!(usage.spend(&held, 1e9, seconds(0.0)), seconds(1.0));
    assert_eq!(usage.wait(&held, seconds(1.0)), Duration::ZERO);
}

#[test]
fn refused_use_does_not_count() {
    let (mut usage, held) = (Usage::new(WINDOW, None), held("c", 1.0));
    for _ in 0..10 {
        assert_eq!(usage.try_spend(&held, 1.0, seconds(0.0)), Ok(()));
    }
    for _ in 0..10 {
        assert_eq!(usage.try_spend(&held, 1.0, seconds(0.0)), Err(seconds(1.0)));
    }
    assert_eq!(usage.try_spend(&held, 1.0, seconds(1.0)), Ok(()));
}

#[test]
fn new_value_of_a_quota_holds_for_what_was_used() {
    let mut usage = Usage::new(WINDOW, None);
    let now = seconds(0.0);
    assert_eq!(usage.spend(&held("c", 1.0), 1010.0, now), seconds(1000.0));
    assert_eq!(usage.wait(&held("c", 100.0), now), seconds(0.1));
    assert_eq!(usage.wait(&held("c", 1000.0), now), Duration::ZERO);
}

#[test]
fn infinite_quota_is_none() {
    let (mut usage, kind, now) = (Usage::new(WINDOW, None), QuotaKind::RequestPercentage, seconds(0.0));
    let of = |limit| Held { limit: Limit::new(kind, limit).unwrap(), ..held("c", 1.0) };
    for limit in [f64::INFINITY, 1.0, f64::INFINITY] {
        assert_eq!(usage.spend(&of(limit), 5.0, now), Duration::ZERO, "{limit}");
    }
    assert_eq!(usage.spend(&of(1.0), 6.0, now), Duration::ZERO);
}

#[test]
fn clients_have_their_own_usage_until_there_are_too_many() {
    let mut usage = Usage::new(WINDOW, None);
    let (now, later) = (seconds(0.0), seconds(20.0));
    for client in 0..MOST {
        assert_eq!(usage.spend(&held(&client.to_string(), 100.0), 1000.0, now), Duration::ZERO);
    }
    let further = ["further".to_owned(), "and another".to_owned()].map(|client| held(&client, 100.0));
    assert_eq!(usage.spend(&further[0], 1000.0, now), Duration::ZERO);
    assert_eq!(usage.spend(&further[1], 100.0, now), seconds(1.0), "they share one");
    assert_eq!(usage.spend(&further[1], 1000.0, later), Duration::ZERO);
    assert_eq!(usage.shares.len(), 1, "the others have used nothing lately");
}

#[test]
fn busiest_come_first() {
    let mut usage = Usage::new(WINDOW, None);
    for (client, amount) in [("a", 100.0), ("b", 2000.0), ("c", 500.0), ("d", 100.0)] {
        usage.spend(&held(client, 100.0), amount, seconds(0.0));
    }
    let busiest = usage.busiest(3, seconds(0.0));
    let busiest: Vec<_> = busiest.into_iter().map(|(share, part)| (share.to_string(), part)).collect();
    let want = [("client-id=b", 2.0), ("client-id=c", 0.5), ("client-id=a", 0.1)];
    assert_eq!(busiest, want.map(|(share, part)| (share.to_owned(), part)));
}

#[test]
fn rate_approaches_a_steady_use_and_fades_after_it() {
    let mut usage = Usage::new(WINDOW, None);
    for tenth in 0..600 {
        usage.spend(&held("busy", 100.0), 5.0, seconds(f64::from(tenth) / 10.0));
    }
    usage.spend(&held("quiet", 1.0), 12.0, seconds(60.0));
    let rates = |most, now| {
        let rates = usage.rates(most, seconds(now)).into_iter();
        rates.map(|(_, rate, wait)| (rate.round(), wait.as_secs())).collect::<Vec<_>>()
    };
    assert_eq!(rates(2, 60.0), [(50.0, 0), (1.0, 2)]);
    assert_eq!(rates(1, 120.0), [(0.0, 0)]);
}
