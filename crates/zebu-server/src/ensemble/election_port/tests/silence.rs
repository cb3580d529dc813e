//! Tests connections that accept writes but deliver nothing, like a local proxy whose upstream connection is dead.

use super::*;

#[tokio::test]
async fn silent_peer_with_a_lower_id_gets_the_vote_on_a_new_connection() {
    let mut plan = Plan::new(2);
    let mut two = plan.start(2);
    two.port.set_looking(true);
    two.port.send(Sid(1), frame(1));
    let expected = [greeting(2, &two.address.to_string()), frame(1)].concat();
    let (listener, mut old) = accept(plan.listener(1)).await;
    reads(&mut old, &expected).await;
    let (mut new, _) = patient("another connection", listener.accept()).await.unwrap();
    reads(&mut new, &expected).await;
    is_closed(old).await;
    new.write_all(&frame(2)).await.unwrap();
    two.hears(1, 2).await;
}

#[tokio::test]
async fn silent_peer_with_a_larger_id_is_asked_to_call_back_and_keeps_its_connection_until_then() {
    let mut plan = Plan::new(2);
    let (mut one, address) = (plan.start(1), plan.address(2).to_string());
    let mut old = plan.call(&one, 2, &address).await;
    one.becomes(true, 2).await;
    one.port.send(Sid(2), frame(1));
    reads(&mut old, &frame(1)).await;
    one.port.set_looking(true);
    let (_listener, mut request) = accept(plan.listener(2)).await;
    reads(&mut request, &greeting(1, &one.address.to_string())).await;
    is_closed(request).await;
    // The peer was only paused. It has not been reported as unreachable.
    old.write_all(&frame(2)).await.unwrap();
    assert!(matches!(one.event().await, ElectionEvent::Notified { .. }));
    reads(&mut plan.call(&one, 2, &address).await, &frame(1)).await;
    is_closed(old).await;
}
