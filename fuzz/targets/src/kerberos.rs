//! Fuzz target for Kerberos: clients' tokens, keytabs, ticket caches and `krb5.conf`.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use tempfile::TempDir;
use zebu_sasl::{ClientLogin, JaasFile, ServerLogin, Service};

/// A keytab with a key that is used only for tests.
const KEYTAB: &[u8] = include_bytes!("../testdata/keytab");

/// JAAS configuration with sections for testing tokens, keytabs and ticket caches.
const JAAS: &str = r#"
Server { com.sun.security.auth.module.Krb5LoginModule required keyTab="FOLDER/keytab" principal="zookeeper/localhost@EXAMPLE.COM"; };
Keytab { com.sun.security.auth.module.Krb5LoginModule required keyTab="FOLDER/input" principal="zookeeper/localhost@EXAMPLE.COM"; };
Cache { com.sun.security.auth.module.Krb5LoginModule required useTicketCache=true ticketCache="FOLDER/input"; };
"#;

struct Files {
    folder: TempDir,
    jaas: JaasFile,
    server: ServerLogin,
}

impl Files {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        // Omit the first byte of the corpus file, which selects the kind of input.
        fs::write(folder.path().join("keytab"), &KEYTAB[1..]).expect("room for a small file");
        // This `krb5.conf` names no KDC, so a valid ticket cache cannot cause network requests.
        let settings = "[libdefaults]\ndns_lookup_kdc = false\n";
        fs::write(folder.path().join("krb5.conf"), settings).expect("room for a small file");
        let text = JAAS.replace("FOLDER", &folder.path().display().to_string());
        let jaas = JaasFile::parse(Path::new("jaas.conf"), text.as_bytes(), &|_| None).expect("a valid file");
        let server = server(&jaas, "Server", &folder.path().join("krb5.conf")).expect("a valid login");
        Self { folder, jaas, server }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }
}

fn server(jaas: &JaasFile, section: &str, krb5_conf: &Path) -> Result<ServerLogin, String> {
    let section = jaas.needed_section(section).expect("a section of the text above");
    ServerLogin::new(Service::Clients, section, None, Some(krb5_conf)).map_err(|error| error.to_string())
}

/// The first byte of the input selects the kind of the remaining bytes: `t` for a token, `k` for a keytab, `c` for a
/// ticket cache, `f` for a `krb5.conf`.
///
/// Each input is either accepted or rejected with a one-line message.
pub fn run(bytes: &[u8]) {
    static FILES: OnceLock<Files> = OnceLock::new();
    let files = FILES.get_or_init(Files::new);
    let Some((kind, input)) = bytes.split_first() else {
        return;
    };
    let put = || fs::write(files.path("input"), input).expect("room for a small file");
    let outcome = match kind {
        b't' => {
            let step = files.server.exchange().step(input);
            step.map(|_| ()).map_err(|error| error.to_string())
        }
        b'k' => {
            put();
            server(&files.jaas, "Keytab", &files.path("krb5.conf")).map(|_| ())
        }
        b'c' => {
            put();
            let section = files.jaas.needed_section("Cache").expect("a section of the text above");
            let login = ClientLogin::new(Service::Clients, section, Some(&files.path("krb5.conf")));
            login.map(|_| ()).map_err(|error| error.to_string())
        }
        // Skip files with an `include`, because the included file could be a device.
        b'f' if !zebu_proto::text::decode(input).contains("include") => {
            put();
            server(&files.jaas, "Server", &files.path("input")).map(|_| ())
        }
        _ => return,
    };
    if let Err(error) = outcome {
        assert!(!error.contains(['\n', '\r']), "{error:?}");
    }
}
