//! Tests for election ports that use SASL.

use zebu_link::protection::Protection;

use super::*;

/// Returns the settings of a server that accepts logins, and does not log in itself.
pub(super) fn sasl(is_required: bool) -> Protection {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("jaas.conf");
    let entry = r#"org.apache.zookeeper.server.auth.DigestLoginModule required user_a="x";"#;
    std::fs::write(
        &file,
        format!("QuorumServer {{ {entry} }}; QuorumLearner {{ {entry} }};"),
    )
    .unwrap();
    let mut config = crate::Config::for_test(dir.path());
    config.sasl.jaas_file = Some(file);
    config.ensemble.sasl.enabled = true;
    config.ensemble.sasl.server_requires = is_required;
    Protection::new(&config, |runtime| runtime).unwrap()
}

/// A peer with a lower sid sends its initial message and disconnects without authenticating. If SASL is optional, the
/// server must connect back to that peer. If SASL is required, it must not.
#[tokio::test]
async fn a_server_with_a_lower_id_and_no_sasl_is_called_back_unless_sasl_is_required() {
    for is_required in [false, true] {
        let mut plan = Plan::new(2);
        plan.config.protection = Arc::new(sasl(is_required));
        let listener = plan.listener(1);
        let server = plan.start(2);
        let mut socket = plan.call(&server, 1, &plan.address(1).to_string()).await;
        socket.shutdown().await.unwrap();
        is_closed(socket).await;
        if is_required {
            listener.set_nonblocking(true).unwrap();
            assert_eq!(listener.accept().unwrap_err().kind(), io::ErrorKind::WouldBlock);
        } else {
            let (_listener, mut socket) = accept(listener).await;
            reads(&mut socket, &greeting(2, &server.address.to_string())).await;
        }
    }
}
