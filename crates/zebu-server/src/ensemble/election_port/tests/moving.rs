//! Tests for election ports whose addresses change or are already in use.

use super::*;

/// Returns three distinct loopback addresses, each with a free port.
fn places() -> [HostPort; 3] {
    [own_ip(), own_ip(), own_ip()].map(|ip| {
        let free = TcpListener::bind((ip, 0)).unwrap();
        HostPort::new(&ip.to_string(), free.local_addr().unwrap().port())
    })
}

/// Waits until the port is open on exactly these addresses.
async fn is_open_at(port: &ElectionPort, places: &[&HostPort]) {
    let places: Vec<String> = places.iter().map(|place| place.to_string()).collect();
    let wait = async {
        while port.listening().iter().map(SocketAddr::to_string).collect::<Vec<_>>() != places {
            tokio::task::yield_now().await;
        }
    };
    patient("the port is open there", wait).await;
}

#[tokio::test]
async fn a_moved_port_stays_open_on_the_addresses_that_it_keeps() {
    let [stays, goes, comes] = places();
    let config = ElectionPortConfig {
        sid: Sid(2),
        addresses: vec![stays.clone(), goes.clone()],
        ..Plan::new(1).config
    };
    let port = ElectionPort::start(&Handle::current(), config, Arc::new(|_| {})).unwrap();
    is_open_at(&port, &[&stays, &goes]).await;
    port.move_to(vec![stays.clone(), comes.clone()]).unwrap();
    is_open_at(&port, &[&stays, &comes]).await;
    for place in [stays, comes] {
        TcpStream::connect((place.host.as_str(), place.port)).await.unwrap();
    }
}

#[tokio::test]
async fn a_port_that_is_taken_at_one_address_is_open_at_the_other() {
    let [free, taken, _] = places();
    let other = TcpListener::bind((taken.host.as_str(), taken.port)).unwrap();
    let config = ElectionPortConfig {
        sid: Sid(2),
        addresses: vec![taken.clone(), free.clone()],
        ..Plan::new(1).config
    };
    let port = ElectionPort::start(&Handle::current(), config, Arc::new(|_| {})).unwrap();
    assert_eq!(port.listening().len(), 1);
    drop(other);
    is_open_at(&port, &[&free, &taken]).await;
}

/// A new configuration swaps the addresses of two servers on one machine.
#[tokio::test]
async fn two_ports_can_exchange_their_addresses() {
    let [a, b, _] = places();
    let start = |place: &HostPort| {
        let config = ElectionPortConfig {
            sid: Sid(2),
            addresses: vec![place.clone()],
            ..Plan::new(1).config
        };
        ElectionPort::start(&Handle::current(), config, Arc::new(|_| {})).unwrap()
    };
    let (one, other) = (start(&a), start(&b));
    one.move_to(vec![b.clone()]).unwrap();
    other.move_to(vec![a.clone()]).unwrap();
    is_open_at(&one, &[&b]).await;
    is_open_at(&other, &[&a]).await;
}
