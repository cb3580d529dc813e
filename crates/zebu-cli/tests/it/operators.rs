//! Tests ensembles using the TLS and SASL configuration files that Kubernetes operators and container images generate.
//! Only directories, hosts and ports are changed.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Command, Output, Stdio};

use p12_keystore::{Certificate, KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use zebu_testkit::ensemble::{Place, Setup};
use zebu_testkit::ports;

use crate::members::Members;

const HOST: Ipv4Addr = Ipv4Addr::LOCALHOST;

/// Configuration files as written by a Kubernetes operator or for a container image.
struct Operator {
    config: &'static str,
    /// The directory that contains all the key stores, written as it appears in the `config` text.
    folder: &'static str,
    /// Paths of key stores and trust stores in `folder`, with their passwords.
    stores: &'static [(&'static str, &'static str)],
    /// Contents of `java.env` and the JAAS file.
    java_env: &'static str,
    jaas: &'static str,
}

/// Three running servers.
struct Site {
    members: Members,
    /// The address of each server's `secureClientPort`.
    secure: [SocketAddr; 3],
}

/// Writes a PKCS12 file, as `keytool` and OpenSSL do. Trust stores contain only the certificate authority.
fn write_store(path: &Path, password: &str, authority: &CertifiedIssuer<'static, KeyPair>) {
    let trusted = Certificate::from_der(authority.der()).unwrap();
    let mut store = KeyStore::new();
    if path.to_string_lossy().contains("trust") {
        store.add_entry("ca", KeyStoreEntry::Certificate(trusted));
    } else {
        let mut params = CertificateParams::new([HOST.to_string()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, "zookeeper");
        let key = KeyPair::generate().unwrap();
        let own = Certificate::from_der(params.signed_by(&key, authority).unwrap().der()).unwrap();
        let key = PrivateKey::from_der(&key.serialize_der()).unwrap();
        let chain = PrivateKeyChain::new("zookeeper", key, [own, trusted]);
        store.add_entry("zookeeper", KeyStoreEntry::PrivateKeyChain(chain));
    }
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, store.writer(password).write().unwrap()).unwrap();
}

/// Replaces the hosts and ports in a configuration line with the local ones that the test uses.
fn local_line(line: &str, own: &Place, secure_port: u16, places: &[Place]) -> String {
    let (key, value) = line.split_once('=').unwrap_or((line, ""));
    if let Some(number) = key
        .strip_prefix("server.")
        .and_then(|number| number.parse::<usize>().ok())
    {
        let of = &places[number - 1];
        let role = if value.contains(":participant") {
            ":participant"
        } else {
            ""
        };
        let client = match value.contains(';') {
            true => format!(";{}", of.client()),
            false => String::new(),
        };
        return format!("{key}={HOST}:{}:{}{role}{client}", of.quorum_port, of.election_port);
    }
    match key {
        "clientPort" => format!("clientPort={}\nclientPortAddress={HOST}", own.client_port),
        "secureClientPort" => format!("secureClientPort={secure_port}\nsecureClientPortAddress={HOST}"),
        // Disable the admin server and the metrics port, because other tests may use the same port numbers at the same
        // time.
        "admin.serverPort" | "admin.enableServer" => "admin.enableServer=false".to_owned(),
        "metricsProvider.className" | "metricsProvider.httpPort" => String::new(),
        _ => line.to_owned(),
    }
}

impl Operator {
    fn start(&self) -> Site {
        let places = Place::loopback_free(3).unwrap();
        let secure = [(); 3].map(|()| ports::loopback(ports::free_port().unwrap()));
        let mut members = Members::prepare(&Setup::default(), &places);
        let dir = members.dir.path().to_owned();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "cluster-ca");
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        for (path, password) in self.stores {
            write_store(&dir.join(path), password, &authority);
        }
        fs::write(dir.join("ca.pem"), authority.pem()).unwrap();
        for (index, own) in places.iter().enumerate() {
            let lines = self
                .config
                .lines()
                .map(|line| local_line(line, own, secure[index].port(), &places));
            let config = lines.collect::<Vec<_>>().join("\n");
            let config = config.replace(self.folder, &dir.display().to_string());
            let (data, file) = (members.data(index), members.config(index));
            fs::write(
                &file,
                format!("{config}\ndataDir={}\nadmin.enableServer=false\n", data.display()),
            )
            .unwrap();
            let jaas = file.with_file_name("jaas.conf");
            fs::write(&jaas, self.jaas).unwrap();
            let java_env = self.java_env.replace("JAAS", &jaas.display().to_string());
            fs::write(file.with_file_name("java.env"), java_env).unwrap();
            members.run(index);
        }
        Site { members, secure }
    }
}

impl Site {
    /// Runs a `zebu shell` command on a server over TLS.
    fn shell(&self, address: SocketAddr, options: &[&str], words: &[&str]) -> Output {
        let authority = self.members.dir.path().join("ca.pem");
        let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
        command.args(["shell", "-s", &address.to_string(), "--trust-store"]);
        command.arg(authority).args(options).args(words);
        command
            .env("ZEBU_PASSWORD", "secret")
            .stdin(Stdio::null())
            .output()
            .unwrap()
    }

    /// Creates a node over TLS as soon as the ensemble accepts writes. Then reads the node from another server.
    fn serves(&self, addresses: &[SocketAddr], options: &[&str]) {
        // The second of these servers may join later than the others.
        for (index, words) in [(0, &["create", "/a", "data"][..]), (2, &["sync", "/a"])] {
            self.members.until(|| {
                let output = self.shell(addresses[index], options, words);
                output.status.success().then_some(()).ok_or(format!("{output:?}"))
            });
        }
        let output = self.shell(addresses[2], options, &["get", "/a"]);
        assert!(output.status.success() && output.stdout == b"data\n", "{output:?}");
    }

    /// Returns the options that make a client present the certificate from the key store `store`.
    fn certificate(&self, store: &str, password: &str) -> [String; 4] {
        let file = self.members.dir.path().join("password");
        fs::write(&file, password).unwrap();
        let store = self.members.dir.path().join(store);
        [
            "--key-store".to_owned(),
            store.display().to_string(),
            "--key-store-password-file".to_owned(),
            file.display().to_string(),
        ]
    }
}

fn strings(options: &[String]) -> Vec<&str> {
    options.iter().map(String::as_str).collect()
}

#[test]
#[ignore = "long form: starts many processes with TLS"]
fn ensemble_of_strimzi_serves_clients_with_certificates() {
    let ensemble = Operator {
        config: include_str!("../../../zebu-config/src/tests/operators/strimzi.cfg"),
        folder: "/tmp/zookeeper",
        stores: &[("cluster.truststore.p12", "Zq1-_"), ("cluster.keystore.p12", "Zq1-_")],
        java_env: "",
        jaas: "",
    }
    .start();
    let certificate = ensemble.certificate("cluster.keystore.p12", "Zq1-_");
    ensemble.serves(&ensemble.secure, &strings(&certificate));
}

#[test]
#[ignore = "long form: starts many processes with TLS"]
fn ensemble_of_stackable_serves_tls_and_plain_text_on_one_port() {
    let ensemble = Operator {
        config: include_str!("../../../zebu-config/src/tests/operators/stackable.cfg"),
        folder: "/stackable",
        stores: &[
            ("server_tls/keystore.p12", "p1"),
            ("server_tls/truststore.p12", "p1"),
            ("quorum_tls/keystore.p12", "p2"),
            ("quorum_tls/truststore.p12", "p2"),
        ],
        java_env: "",
        jaas: "",
    }
    .start();
    let certificate = ensemble.certificate("server_tls/keystore.p12", "p1");
    ensemble.serves(&ensemble.members.ensemble.clients(), &strings(&certificate));
    let mut probe = Command::new(env!("CARGO_BIN_EXE_zebu"));
    // This server is known to serve. The one in the middle may still be joining.
    let probe = probe.args(["word", "srvr", &ensemble.members.address(2).to_string()]);
    assert!(probe.output().unwrap().status.success());
}

#[test]
#[ignore = "long form: starts many processes with TLS"]
fn ensemble_of_bitnami_serves_users_with_passwords_over_tls() {
    let ensemble = Operator {
        config: include_str!("../../../zebu-config/src/tests/operators/bitnami.cfg"),
        folder: "/opt/bitnami/zookeeper/config/certs",
        stores: &[
            ("client/zookeeper.keystore.jks", "kp"),
            ("client/zookeeper.truststore.jks", "tp"),
            ("quorum/zookeeper.keystore.jks", "kp"),
            ("quorum/zookeeper.truststore.jks", "tp"),
        ],
        java_env: "export JVMFLAGS=\" -Xmx1024m -Xms1024m -Djava.security.auth.login.config=JAAS \
            -Dzookeeper.electionPortBindRetry=0\"\n",
        jaas: "Client {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    username=\"bob\"
    password=\"secret\";
};
Server {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    user_bob=\"secret\";
};
QuorumServer {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    user_zk=\"quorum\";
};
QuorumLearner {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    username=\"zk\"
    password=\"quorum\";
};
",
    }
    .start();
    ensemble.serves(&ensemble.secure, &["--user", "bob"]);
    let output = ensemble.shell(ensemble.secure[0], &["--user", "bob"], &["whoami"]);
    assert!(
        String::from_utf8_lossy(&output.stdout).contains("sasl: bob"),
        "{output:?}"
    );
}

#[test]
#[ignore = "long form: starts many processes with TLS"]
fn ensemble_of_confluent_serves_clients_with_certificates() {
    let ensemble = Operator {
        config: include_str!("../../../zebu-config/src/tests/operators/confluent.cfg"),
        folder: "/etc/kafka/secrets",
        stores: &[
            ("kafka.zookeeper.keystore.jks", "confluent"),
            ("kafka.zookeeper.truststore.jks", "confluent"),
        ],
        java_env: "",
        jaas: "",
    }
    .start();
    let certificate = ensemble.certificate("kafka.zookeeper.keystore.jks", "confluent");
    ensemble.serves(&ensemble.secure, &strings(&certificate));
}
