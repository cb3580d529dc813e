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

#[tokio::test]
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
