//! Tests ensembles using the TLS and SASL configuration files that Kubernetes operators and container images generate.
//! Only directories, hosts and ports are changed.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU8, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use p12_keystore::{Certificate, KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_secs(60);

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

/// Returns a loopback address that no other test uses. This avoids a race on 127.0.0.1, where an outgoing connection
/// could take a server's chosen port before the server binds it.
fn own_address() -> Ipv4Addr {
    static NEXT: AtomicU8 = AtomicU8::new(1);
    let [_, _, high, low] = std::process::id().to_be_bytes();
    Ipv4Addr::new(127, 64 | high, low, NEXT.fetch_add(1, Ordering::Relaxed))
}

/// One server's address and ports.
struct Ports {
    host: Ipv4Addr,
    quorum: u16,
    election: u16,
    client: u16,
    secure: u16,
}

/// Three servers. Dropping this value kills them.
struct Ensemble {
    dir: TempDir,
    ports: Vec<Ports>,
    servers: Vec<Child>,
}

impl Drop for Ensemble {
    fn drop(&mut self) {
        for server in &mut self.servers {
            let _ = server.kill();
            let _ = server.wait();
        }
    }
}

/// Writes a PKCS12 file, as `keytool` and OpenSSL do. Trust stores contain only the certificate authority.
fn write_store(path: &Path, password: &str, host: Ipv4Addr, authority: &CertifiedIssuer<'static, KeyPair>) {
    let trusted = Certificate::from_der(authority.der()).unwrap();
    let mut store = KeyStore::new();
    if path.to_string_lossy().contains("trust") {
        store.add_entry("ca", KeyStoreEntry::Certificate(trusted));
    } else {
        let mut params = CertificateParams::new([host.to_string()]).unwrap();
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
fn local_line(line: &str, me: usize, ports: &[Ports]) -> String {
    let (key, value) = line.split_once('=').unwrap_or((line, ""));
    let host = ports[me].host;
    let number = key
        .strip_prefix("server.")
        .and_then(|number| number.parse::<usize>().ok());
    if let Some(number) = number {
        let of = &ports[number - 1];
        let role = if value.contains(":participant") {
            ":participant"
        } else {
            ""
        };
        let client = match value.contains(';') {
            true => format!(";{host}:{}", of.client),
            false => String::new(),
        };
        return format!("{key}={host}:{}:{}{role}{client}", of.quorum, of.election);
    }
    match key {
        "clientPort" => format!("clientPort={}\nclientPortAddress={host}", ports[me].client),
        "secureClientPort" => format!("secureClientPort={}\nsecureClientPortAddress={host}", ports[me].secure),
        // Disable the admin server and the metrics port, because other tests may use the same port numbers at the same
        // time.
        "admin.serverPort" | "admin.enableServer" => "admin.enableServer=false".to_owned(),
        "metricsProvider.className" | "metricsProvider.httpPort" => String::new(),
        _ => line.to_owned(),
    }
}

impl Operator {
    fn start(&self) -> Ensemble {
        let dir = tempfile::tempdir().unwrap();
        let host = own_address();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "cluster-ca");
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        for (path, password) in self.stores {
            write_store(&dir.path().join(path), password, host, &authority);
        }
        fs::write(dir.path().join("ca.pem"), authority.pem()).unwrap();
        // Bind all ports at once so that they are distinct, then release them before the servers start.
        let held: Vec<_> = (0..12).map(|_| TcpListener::bind((host, 0)).unwrap()).collect();
        let free: Vec<_> = held
            .iter()
            .map(|listener| listener.local_addr().unwrap().port())
            .collect();
        let ports = free.chunks(4).map(|free| Ports {
            host,
            quorum: free[0],
            election: free[1],
            client: free[2],
            secure: free[3],
        });
        let mut ensemble = Ensemble {
            ports: ports.collect(),
            servers: Vec::new(),
            dir,
        };
        drop(held);
        for me in 0..3 {
            let server = self.start_server(&ensemble, me);
            ensemble.servers.push(server);
        }
        ensemble
    }

    fn start_server(&self, ensemble: &Ensemble, me: usize) -> Child {
        let all = ensemble.dir.path();
        let folder = ensemble.folder(me);
        fs::create_dir(&folder).unwrap();
        fs::write(folder.join("myid"), (me + 1).to_string()).unwrap();
        let lines = self.config.lines().map(|line| local_line(line, me, &ensemble.ports));
        let config = lines.collect::<Vec<_>>().join("\n");
        let config = config.replace(self.folder, &all.display().to_string());
        let config = format!("{config}\ndataDir={}\nadmin.enableServer=false\n", folder.display());
        fs::write(folder.join("zoo.cfg"), config).unwrap();
        fs::write(folder.join("jaas.conf"), self.jaas).unwrap();
        let jaas = folder.join("jaas.conf").display().to_string();
        fs::write(folder.join("java.env"), self.java_env.replace("JAAS", &jaas)).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
        command.arg("serve").arg(folder.join("zoo.cfg"));
        command
            .stderr(fs::File::create(folder.join("log")).unwrap())
            .spawn()
            .unwrap()
    }
}

impl Ensemble {
    fn folder(&self, me: usize) -> PathBuf {
        self.dir.path().join(format!("server-{}", me + 1))
    }

    /// Runs a `zebu shell` command on a server over TLS.
    fn shell(&self, address: &str, options: &[&str], words: &[&str]) -> Output {
        let authority = self.dir.path().join("ca.pem");
        let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
        command.args(["shell", "-s", address, "--trust-store"]);
        command.arg(authority).args(options).args(words);
        command
            .env("ZEBU_PASSWORD", "secret")
            .stdin(Stdio::null())
            .output()
            .unwrap()
    }

    /// Creates a node over TLS as soon as the ensemble accepts writes. Then reads the node from another server.
    fn serves(&self, port: fn(&Ports) -> u16, options: &[&str]) {
        let address = |server: usize| format!("{}:{}", self.ports[server].host, port(&self.ports[server]));
        self.until_successful(&address(0), options, &["create", "/a", "data"]);
        // This server may join later than the others.
        self.until_successful(&address(2), options, &["sync", "/a"]);
        let output = self.shell(&address(2), options, &["get", "/a"]);
        assert!(output.status.success() && output.stdout == b"data\n", "{output:?}");
    }

    /// Retries a command until it succeeds.
    fn until_successful(&self, address: &str, options: &[&str], words: &[&str]) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let output = self.shell(address, options, words);
            if output.status.success() {
                break;
            }
            if Instant::now() > deadline {
                let logs = (0..3).map(|me| fs::read_to_string(self.folder(me).join("log")).unwrap());
                panic!("{output:?}\n{}", logs.collect::<Vec<_>>().join("\n--\n"));
            }
            thread::sleep(Duration::from_millis(50));
        }
    }

    /// Returns the options that make a client present the certificate from the key store `store`.
    fn certificate(&self, store: &str, password: &str) -> [String; 4] {
        let file = self.dir.path().join("password");
        fs::write(&file, password).unwrap();
        let store = self.dir.path().join(store);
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
    ensemble.serves(|ports| ports.secure, &strings(&certificate));
}

#[test]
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
    ensemble.serves(|ports| ports.client, &strings(&certificate));
    let Ports { host, client, .. } = ensemble.ports[1];
    let mut probe = Command::new(env!("CARGO_BIN_EXE_zebu"));
    let probe = probe.args(["word", "srvr", &format!("{host}:{client}")]);
    assert!(probe.output().unwrap().status.success());
}

#[test]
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
    ensemble.serves(|ports| ports.secure, &["--user", "bob"]);
    let Ports { host, secure, .. } = ensemble.ports[0];
    let output = ensemble.shell(&format!("{host}:{secure}"), &["--user", "bob"], &["whoami"]);
    assert!(
        String::from_utf8_lossy(&output.stdout).contains("sasl: bob"),
        "{output:?}"
    );
}

#[test]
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
    ensemble.serves(|ports| ports.secure, &strings(&certificate));
}
