//! Values that the tests of several crates start with.

use milena_metadata::{Broker, BrokerEpoch, BrokerId};
use milena_transport::{Accepted, Listener, Stream};
use milena_wire::Uuid;

/// A registered broker that is not fenced.
pub fn registered(id: i32) -> Broker {
    Broker {
        id: BrokerId(id),
        epoch: BrokerEpoch(0),
        incarnation: Uuid([id as u8; 16]),
        endpoints: Vec::new(),
        rack: None,
        fenced: false,
        in_controlled_shutdown: false,
        log_dirs: Vec::new(),
        peer_address: String::new(),
        broker_only: false,
    }
}

/// Both ends of a local connection: the client's, and the one that a broker accepts.
pub async fn connected() -> (Stream, Accepted) {
    let sockets = milena_transport::bind("127.0.0.1", 0).unwrap();
    milena_transport::listen(&sockets[0]).unwrap();
    let address = sockets[0].local_addr().unwrap();
    let listener = Listener::new(sockets.into_iter().next().unwrap()).unwrap();
    let (client, accepted) = tokio::join!(milena_transport::connect_to(address), listener.accept());
    (client.unwrap(), accepted.unwrap())
}
