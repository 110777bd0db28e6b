//! Brokers that advertise one address.

use milena_wire::Uuid;

use crate::{Broker, BrokerEpoch, BrokerId, Endpoint, Image, Record};

/// Each broker is on a machine of its own, and has these addresses for OUTSIDE.
fn sharing(outside: &[(&str, u16)]) -> Vec<i32> {
    let registered = (1..).zip(outside).map(|(id, &(host, port))| {
        let endpoint = |listener: &str, host: &str, port| Endpoint {
            listener: listener.to_owned(),
            host: host.to_owned(),
            port,
            security_protocol: 0,
        };
        Record::BrokerRegistered(Broker {
            id: BrokerId(id),
            epoch: BrokerEpoch(0),
            incarnation: Uuid::ZERO,
            endpoints: vec![
                endpoint("INSIDE", &format!("kafka-{id}"), 9092),
                endpoint("OUTSIDE", host, port),
            ],
            rack: None,
            fenced: host == "GONE",
            in_controlled_shutdown: false,
            log_dirs: Vec::new(),
            peer_address: format!("kafka-{id}:9093"),
            broker_only: false,
        })
    });
    let image = Image::default().with(1, &Vec::from_iter(registered));
    image.live_brokers().filter(|it| image.shares_address(it.id)).map(|it| it.id.0).collect()
}

#[test]
fn address_of_two_running_brokers_is_wrong_unless_it_is_local_to_each() {
    for (outside, want) in [
        (&[("localhost", 1), ("localhost", 2), ("localhost", 3)][..], &[][..]),
        (&[("localhost", 1), ("localhost", 2), ("127.0.0.1", 2)], &[2, 3]),
        (&[("localhost", 1), ("localhost", 1), ("localhost", 1)], &[]),
        (&[("kafka.example", 1), ("Kafka.example", 1)], &[1, 2]),
        (&[("a", 1), ("kafka-1", 9092)], &[1, 2]),
        (&[("GONE", 1), ("gone", 1)], &[]),
    ] {
        assert_eq!(sharing(outside), want, "{outside:?}");
    }
}
