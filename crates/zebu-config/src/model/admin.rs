//! Admin server settings.

/// Settings for the admin server, which offers administration and monitoring over HTTP (`admin.*`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Admin {
    /// Whether the admin server is enabled (`admin.enableServer`).
    pub enabled: bool,
    /// Address or host name to listen on (`admin.serverAddress`).
    pub address: String,
    /// Port to listen on (`admin.serverPort`). If 0, the system picks a free port.
    pub port: u16,
    /// Path under which the commands are available (`admin.commandURL`), without a trailing slash.
    pub command_url: String,
    /// Time after which an idle connection is closed, in milliseconds (`admin.idleTimeout`).
    pub idle_timeout_ms: u32,
    /// Whether the port accepts both TLS and plain text (`admin.portUnification`).
    pub port_unification: bool,
    /// Whether the port accepts only TLS (`admin.forceHttps`). This overrides `port_unification`.
    pub force_https: bool,
    /// Whether clients that use TLS must present a certificate (`admin.needClientAuth`).
    pub need_client_auth: bool,
    /// Rate limit for the `restore` and `snapshot` commands (`admin.rateLimiterIntervalInMS`): the minimum time between
    /// two uses of a command. As in Java ZooKeeper, the value is read as milliseconds for `restore`, but as
    /// microseconds for `snapshot`.
    pub rate_limit_interval: u32,
    /// Whether clients can request snapshots (`admin.snapshot.enabled`).
    pub snapshot_enabled: bool,
    /// Whether clients can replace the data with a snapshot (`admin.restore.enabled`).
    pub restore_enabled: bool,
    /// Who can reach nodes in the console (`console.nodes`). `None` if the key is not set, which means all visitors.
    pub console_nodes: Option<ConsoleNodes>,
    /// Who sees earlier values in the console (`console.history`). `None` if the key is not set, which means the superuser
    /// if the server has a configuration file, and local visitors otherwise.
    pub console_history: Option<ConsoleHistory>,
    /// More names under which the console answers over plain HTTP (`console.hostNames`), in lower case. `*.DOMAIN` stands for
    /// every name in that domain.
    pub console_host_names: Vec<String>,
}

impl Default for Admin {
    /// Java ZooKeeper 3.9's defaults. Source: `JettyAdminServer`.
    fn default() -> Self {
        Self {
            enabled: true,
            address: "0.0.0.0".to_owned(),
            port: 8080,
            command_url: "/commands".to_owned(),
            idle_timeout_ms: 30_000,
            port_unification: false,
            force_https: false,
            need_client_auth: false,
            rate_limit_interval: 300_000,
            snapshot_enabled: true,
            restore_enabled: true,
            console_nodes: None,
            console_history: None,
            console_host_names: Vec::new(),
        }
    }
}

impl Admin {
    /// Returns whether the admin port accepts TLS. If it does, it uses the server-to-server keys and certificates
    /// (`ssl.quorum.*`).
    #[must_use]
    pub const fn accepts_tls(&self) -> bool {
        self.force_https || self.port_unification
    }
}

/// Which visitors of the console can read and change nodes (`console.nodes`). The rules of the client ports and the
/// ACLs apply in addition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ConsoleNodes {
    /// Visitors from any machine.
    All,
    /// Local visitors, and those who have proved who they are: a known user, the superuser, or the holder of a
    /// certificate that the client ports accept.
    #[default]
    Known,
    /// Visitors who connect from a loopback address, and not through a proxy.
    Local,
    /// Nobody.
    Off,
}

impl ConsoleNodes {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text.to_ascii_lowercase().as_str() {
            "all" => Some(Self::All),
            "known" => Some(Self::Known),
            "local" => Some(Self::Local),
            "off" => Some(Self::Off),
            _ => None,
        }
    }
}

/// Which visitors of the console see the earlier values of a node (`console.history`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConsoleHistory {
    /// Only the superuser.
    Superuser,
    /// Also visitors on this machine who may read the node now.
    Local,
    /// Also all other visitors who may read the node now.
    Readers,
}

impl ConsoleHistory {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text.to_ascii_lowercase().as_str() {
            "superuser" => Some(Self::Superuser),
            "local" => Some(Self::Local),
            "readers" => Some(Self::Readers),
            _ => None,
        }
    }
}
