//! Settings for the ports that Prometheus scrapes: `metricsProvider.*`.

use zebu_tls::{ClientAuth, HostNames, Mismatch, TlsSettings};

use crate::model::sections::Listen;

/// Settings for the Prometheus metrics. They do not affect the four-letter command `mntr`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Metrics {
    /// Whether the Prometheus ports are enabled (`metricsProvider.className`).
    pub is_enabled: bool,
    /// Port for plain HTTP (`metricsProvider.httpPort`, `metricsProvider.httpHost`).
    pub http: Option<Listen>,
    /// Port for HTTPS (`metricsProvider.httpsPort`). If it is the same port as `http`, the port accepts both HTTP and
    /// HTTPS.
    pub https: Option<Listen>,
    /// Keys and certificates for `https` (`metricsProvider.ssl.*`).
    pub tls: TlsSettings,
    /// Whether to report the process's memory, threads and open files (`metricsProvider.exportJvmInfo`). These metrics
    /// use the names that alert rules for Java processes expect.
    pub process: bool,
    /// ZooKeeper release whose metric names are used (`metricsProvider.names`, which exists only in zebu).
    pub names: MetricNames,
}

/// ZooKeeper release whose metric names are used for Prometheus.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum MetricNames {
    /// The metric names of Java ZooKeeper 3.9 and earlier.
    #[default]
    Release39,
    /// The metric names of Java ZooKeeper 3.10. Counter names end in `_total`.
    Release310,
}

impl Metrics {
    /// Default for `metricsProvider.httpPort`.
    pub(crate) const HTTP_PORT: u16 = 7000;
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            is_enabled: false,
            http: Some(Listen {
                host: None,
                port: Self::HTTP_PORT,
            }),
            https: None,
            tls: TlsSettings {
                client_auth: ClientAuth::Need,
                host_names: ANY_CLIENT,
                ..TlsSettings::default()
            },
            process: true,
            names: MetricNames::default(),
        }
    }
}

/// Skips host name verification for the certificates of clients that scrape metrics.
pub(crate) const ANY_CLIENT: HostNames = HostNames {
    of_servers: Mismatch::Ignored,
    of_clients: Mismatch::Ignored,
};
