//! Tests for members whose address has changed, while DNS still has the old one.

use tokio::net::TcpSocket;
use zebu_link::names::Names;

use super::*;

/// Starts server 2, for which DNS has `old` as the address of server 1. Returns the configured address of server 1 too.
fn start(plan: &mut Plan, old: SocketAddr) -> (Server, HostPort) {
    let place = HostPort::new("zk1", old.port());
    plan.config.names = Arc::new(Names::new(move |_| Ok(vec![old])));
    plan.config.others.insert(Sid(1), vec![place.clone()]);
    (plan.start(2), place)
}

/// Asks the server to call back, as server 1 would from `ip`.
async fn call_from(ip: Ipv4Addr, server: &Server, announced: &HostPort) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((ip, 0).into()).unwrap();
    let mut socket = socket.connect(server.address).await.unwrap();
    socket.write_all(&greeting(1, &announced.to_string())).await.unwrap();
    socket.shutdown().await.unwrap();
    is_closed(socket).await;
}

#[tokio::test]
#[cfg_attr(
    not(target_os = "linux"),
    ignore = "Linux: needs more loopback addresses than 127.0.0.1"
)]
async fn a_member_is_called_back_at_its_new_address_while_the_old_one_is_silent() {
    let (old, _open) = zebu_testkit::ports::firewalled();
    let (mut plan, new) = (Plan::new(2), own_ip());
    let listener = TcpListener::bind((new, old.port())).unwrap();
    let (server, place) = start(&mut plan, old);
    server.port.send(Sid(1), frame(1));
    call_from(new, &server, &place).await;
    let (_listener, mut socket) = accept(listener).await;
    reads(&mut socket, &greeting(2, &server.address.to_string())).await;
    reads(&mut socket, &frame(1)).await;
}

/// A server calls only those members that it has something to tell, and DNS may forget a member before it leads.
#[tokio::test]
async fn name_of_a_member_that_calls_is_looked_up_while_dns_knows_it() {
    let (mut plan, known) = (Plan::new(3), zebu_testkit::ports::refusing());
    let place = HostPort::new("zk3", known.port());
    plan.config.names = Arc::new(Names::new(move |_| Ok(vec![known])));
    plan.config.others.insert(Sid(3), vec![place.clone()]);
    let server = plan.start(2);
    let is_known = || plan.config.names.found(std::slice::from_ref(&place))[0].1.is_ok();
    assert!(!is_known());
    let mut socket = TcpStream::connect(server.address).await.unwrap();
    socket.write_all(&greeting(3, &place.to_string())).await.unwrap();
    patient("the lookup", async {
        while !is_known() {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

#[tokio::test]
#[cfg_attr(
    not(target_os = "linux"),
    ignore = "Linux: needs more loopback addresses than 127.0.0.1"
)]
async fn callers_of_another_ensemble_or_without_the_required_login_leave_no_address() {
    for (host, needs_login, is_seen) in [("zk1", false, true), ("other1", false, false), ("zk1", true, false)] {
        let mut plan = Plan::new(2);
        plan.config.protection = Arc::new(sasl::sasl(needs_login));
        let (server, place) = start(&mut plan, zebu_testkit::ports::refusing());
        call_from(own_ip(), &server, &HostPort::new(host, place.port)).await;
        let seen = plan.config.names.sightings.of(&[place]);
        assert_eq!(seen.len(), usize::from(is_seen), "{host} {needs_login}");
    }
}

/// Starts server 2 with a remembered address of server 1, and answers its question there with a list in which server 1
/// has this host. Returns the listener at that address.
async fn answer_probe(plan: &mut Plan, host: &str) -> (Server, HostPort, TcpListener) {
    let (old, remembered) = (zebu_testkit::ports::refusing(), own_ip());
    let listener = TcpListener::bind((remembered, old.port())).unwrap();
    let (server, place) = start(plan, old);
    let sightings = &plan.config.names.sightings;
    sightings.record(&place.host, remembered.into());
    sightings.doubt(std::slice::from_ref(&place), std::time::Instant::now());
    server.port.send(Sid(1), frame(1));
    let (listener, mut socket) = accept(listener).await;
    reads(&mut socket, &greeting(i64::MAX - 3, &server.address.to_string())).await;
    let (vote, list) = (frame(1), format!("server.1={host}:1:{}\nversion=0", place.port));
    let answer = ElectionMessage {
        config: Some(list.as_bytes()),
        ..ElectionMessage::decode(&vote[4..]).unwrap()
    };
    socket.write_all(&answer.to_frame()).await.unwrap();
    let _ = patient("the end of the probe", socket.read_to_end(&mut Vec::new())).await;
    (server, place, listener.into_std().unwrap())
}

#[tokio::test]
#[cfg_attr(
    not(target_os = "linux"),
    ignore = "Linux: needs more loopback addresses than 127.0.0.1"
)]
async fn a_remembered_address_is_used_once_its_server_has_listed_the_member() {
    let (server, _, listener) = answer_probe(&mut Plan::new(2), "zk1").await;
    let (_listener, mut socket) = accept(listener).await;
    reads(&mut socket, &greeting(2, &server.address.to_string())).await;
    reads(&mut socket, &frame(1)).await;
}

#[tokio::test]
#[cfg_attr(
    not(target_os = "linux"),
    ignore = "Linux: needs more loopback addresses than 127.0.0.1"
)]
async fn a_remembered_address_is_forgotten_if_another_ensemble_has_it() {
    let mut plan = Plan::new(2);
    let (mut server, place, listener) = answer_probe(&mut plan, "other1").await;
    server.becomes(false, 1).await;
    let (sightings, places) = (&plan.config.names.sightings, [place]);
    assert!(sightings.of(&places).is_empty() && sightings.doubted(&places).is_empty());
    assert!(listener.accept().is_err(), "it was called as a member");
}
