//! Tests what becomes of variables and volumes, in a folder that stands for the container's root.

mod histories;
mod mounts;

use std::fmt::Write as _;
use std::os::unix::fs::PermissionsExt as _;

use zebu_sasl::JaasFile;
use zebu_testkit::generated_page;

use super::table::{Effect, GROUPS, rows};
use super::*;

struct Container {
    root: tempfile::TempDir,
    mountinfo: String,
}

impl Container {
    /// Has the image's anonymous volumes, and volumes of the user at `mounts`.
    fn new(mounts: &[&str]) -> Self {
        let anonymous = ["/data", "/datalog"].map(|point| (format!("/docker/volumes/{}/_data", "a".repeat(64)), point));
        let anonymous = anonymous.into_iter().filter(|(_, point)| !mounts.contains(point));
        let all = anonymous.chain(
            mounts
                .iter()
                .map(|point| ("/docker/volumes/zk/_data".to_owned(), *point)),
        );
        let lines = all.map(|(source, point)| format!("7 1 8:1 {source} {point} rw - ext4 /dev/a rw\n"));
        Self {
            root: tempfile::tempdir().unwrap(),
            mountinfo: lines.collect(),
        }
    }

    fn path(&self, path: &str) -> PathBuf {
        self.root.path().join(path.trim_start_matches('/'))
    }

    fn with(self, path: &str, text: &str) -> Self {
        fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        fs::write(self.path(path), text).unwrap();
        self
    }

    fn volumes(&self) -> Volumes {
        Volumes::new(self.root.path().to_owned(), &self.mountinfo)
    }

    /// Returns how a server with these folders starts.
    fn judge(&self, data_dir: &str, log_dir: &str, company: Company) -> Result<Start, String> {
        let server = Server {
            data_dir: data_dir.as_ref(),
            log_dir: log_dir.as_ref(),
            company,
            ignores_other_data: false,
            found_by_root: None,
        };
        self.volumes()
            .judge(server)
            .map(|(start, _)| start)
            .map_err(|refusal| refusal.to_string())
    }

    /// `variables` has `NAME=VALUE` between bars.
    fn plan(&self, variables: &str) -> Result<Plan, String> {
        let all = format!("ZOO_DATA_DIR=/data|ZOO_DATA_LOG_DIR=/datalog|{variables}");
        let pairs = all.split('|').filter_map(|it| it.split_once('='));
        let environment = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let environment = without_windows_marks(&environment);
        let volumes = Volumes::new(self.root.path().to_owned(), &self.mountinfo);
        let plan = Plan::new(&environment, Reads::Usual, &[], &volumes);
        let script = volumes.unread_script(&self.path("/conf"));
        let plan = plan.and_then(|mut plan| plan.misread.take().or(script).map_or(Ok(plan), Err));
        plan.map_err(|refusal| refusal.to_string())
    }

    /// Starts the container, and checks that `zoo.cfg` has the lines between the bars, and no key that follows a `!`.
    #[track_caller]
    fn check(&self, variables: &str, expected: &str) {
        let text = fs::read_to_string(self.plan(variables).unwrap().write().unwrap()).unwrap();
        for line in expected.split('|') {
            match line.strip_prefix('!') {
                Some(key) => assert!(!text.lines().any(|it| it.starts_with(key)), "{key} in\n{text}"),
                None => assert!(text.lines().any(|it| it == line), "no {line} in\n{text}"),
            }
        }
        assert!(self.plan(variables).is_ok(), "a restart must work too");
    }

    #[track_caller]
    fn refuses(&self, variables: &str, name: &str) {
        let Err(text) = self.plan(variables) else {
            panic!("{variables} is accepted")
        };
        assert!(
            text.starts_with(&format!("{name}: ")) && !text.contains("hunter2"),
            "{text}"
        );
    }
}

const LOGINS: &str = "ZOO_ENABLE_AUTH=yes|ZOO_SERVER_USERS=app|ZOO_SERVER_PASSWORDS=hunter2";

#[test]
fn variables_of_each_image_become_settings() {
    for (variables, expected) in [
        (
            "",
            "server.1=localhost:2888:3888;2181|dataDir=/data|dataLogDir=/datalog|syncLimit=2|!clientPort",
        ),
        (
            "ZOO_PORT=2182|ZOO_SERVERS=server.1=a:1:2 server.2=b:1:2",
            "clientPort=2182|server.2=b:1:2",
        ),
        ("ZOO_SERVERS=server.1=a:1:2", "clientPort=2181"),
        ("ZOO_PORT=2182|ZOO_SERVERS=server.1=a:1:2;2181", "!clientPort"),
        (
            "ZOO_SERVERS=server.1=a:1:2|ZOO_CFG_EXTRA=secureClientPort=1 ssl.keyStore.location=/k",
            "!clientPort",
        ),
        (
            "ZOO_SERVER_ID=2|ZOO_SERVERS=a:1:2,0.0.0.0:1:2; c:1:2",
            "server.2=0.0.0.0:1:2;2181|server.3=c:1:2;2181",
        ),
        (
            "ZOO_PORT_NUMBER=9|ZOO_SERVERS=a:1:2::1\n[::1]:1:2:observer::7 c:1:2::3",
            "server.7=[::1]:1:2:observer;9",
        ),
        (
            "ZOO_SERVER_ID=3|ZOO_SERVERS=0.0.0.0:2888:3888",
            "clientPort=2181|syncLimit=5|!server.",
        ),
        (
            "ZOO_TICK_TIME=1|ZOO_CFG_tickTime=2|ZOO_CFG_LOCAL_SESSIONS_ENABLED=true",
            "tickTime=2|localSessionsEnabled=true",
        ),
        (
            "ZOO_ENABLE_PROMETHEUS_METRICS=yes|ZOO_PROMETHEUS_METRICS_PORT_NUMBER=9141",
            "metricsProvider.httpPort=9141",
        ),
        (
            "ZOO_TLS_CLIENT_ENABLE=true|ZOO_TLS_CLIENT_KEYSTORE_FILE=/k",
            "secureClientPort=3181|clientPort=2181",
        ),
        (
            "ZOO_TLS_CLIENT_ENABLE=false|ZOO_TLS_PORT_NUMBER=3181|ZOO_ENABLE_AUTH=no|ZOO_SERVER_USERS=a",
            "!secure|!auth",
        ),
        (LOGINS, "sasl.protectRoot=true"),
        (
            "ZOOKEEPER_SERVER_ID=1|ZOOKEEPER_SERVERS=a:1:2;b:1:2;|ZOOKEEPER_CLIENT_PORT=9",
            "server.2=b:1:2|clientPort=9|!server.3",
        ),
        (
            "ZOOKEEPER_SECURE_CLIENT_PORT=9|ZOOKEEPER_SSL_KEYSTORE_LOCATION=/k",
            "secureClientPort=9|!clientPort",
        ),
        (
            "ZOOKEEPER_4LW_COMMANDS_WHITELIST=ruok|ZOOKEEPER_AUTH_PROVIDER_2=",
            "4lw.commands.whitelist=ruok|!authProvider",
        ),
        (
            "ALLOW_ANONYMOUS_LOGIN=yes|ZOOKEEPER_CLIENT_PORT=2181|ZOOKEEPER_SSL_ENABLED=false",
            "clientPort=2181",
        ),
        (
            "ZOOKEEPER_VERSION=3.9|ZOOKEEPER_CONNECT=zk:2181|ZOO_LOG_LEVEL=FATAL",
            "!version|log.level=error",
        ),
        (
            "ZOOKEEPER_ALLOW_ANONYMOUS_LOGIN=yes|ZOO_ALLOW_EMPTY_PASSWORD=1|ALLOW_EMPTY_PASSWORD=yes|ZOOKEEPER_ENABLE_AUTH=0",
            "!auth",
        ),
        (&format!("{LOGINS}|ALLOW_EMPTY_PASSWORD=no"), "sasl.protectRoot=true"),
        (
            "ZOO_CFG_EXTRA=colour=red sslquorum=false ssl.keyStore.password=a zookeeper.skipACL=no",
            "colour=red|ssl.keyStore.password=a",
        ),
        ("JVMFLAGS=-Dzookeeper.admin.enableServer=false", "!admin.enableServer"),
    ] {
        Container::new(&[]).check(variables, expected);
    }
}

#[test]
fn variables_of_kubernetes_services_are_no_settings() {
    let variables = "ZOOKEEPER_PORT=tcp://10.0.0.1:2181|ZOOKEEPER_CLIENT_PORT=tcp://10.0.0.2:2181|ZOO_PORT=tcp://a:1|\
        ZOOKEEPER_SERVICE_HOST=10.0.0.1|ZOOKEEPER_SERVICE_PORT_TCP_CLIENT_TLS=3181|ZOOKEEPER_PORT_2888_TCP=tcp://a:2888|\
        ZOOKEEPER_SERVER_PORT_2181_TCP_PORT=2181|ZOOKEEPER_ADMIN_SERVER_PORT=tcp://10.0.0.3:8080";
    let plan = Container::new(&[]).plan(variables).unwrap();
    assert_eq!((plan.dialect, plan.warnings), (Dialect::Official, Vec::new()));
    Container::new(&[]).check(variables, "!clientPort|!admin.serverPort");
}

#[test]
fn variable_that_cannot_be_followed_is_refused_by_name() {
    // The first variable is the one at fault.
    for variables in [
        "ZOO_ENABLE_AUTH=yes",
        "ZOO_ENABLE_AUTH=ja",
        "ZOO_ENABLE_AUHT=yes",
        "ALLOW_ANONYMOUS_LOGIN=no",
        "ZOO_SERVER_PASSWORDS=hunter2",
        "ZOO_SERVER_PASSWORDS=hunter2|ZOO_SERVER_USERS=a,b|ZOO_ENABLE_AUTH=yes",
        "ZOO_SERVER_PASSWORDS=${hunter2}|ZOO_SERVER_USERS=a|ZOO_ENABLE_AUTH=yes",
        "ZOO_SERVER_PASSWORDS_FILE=/no/such/file",
        &format!("ZOO_FIPS_MODE=yes|{LOGINS}"),
        &format!("{LOGINS}|JVMFLAGS=-Djava.security.auth.login.config=/other"),
        "ZOO_ENABLE_QUORUM_AUTH=yes",
        "ZOO_TLS_QUORUM_ENABLE=true",
        "ZOO_TLS_CLIENT_KEYSTORE_PASSWORD=hunter2",
        "ZOO_SERVERS=a:1:2::1,b:1:2",
        "ZOO_SERVERS=a:1:2::1,b:1:2::1",
        "ZOO_SERVERS=a,b,c",
        "ZOO_SERVERS=\"server.1=a:1:2;2181 server.2=b:1:2;2181\"",
        "ZOO_SERVRES=a",
        "ZOO_HOSTS=a:2888:3888",
        "ZOO_SERVER_ID=2|ZOO_ID=1",
        "ZOO_CFG_EXTRA=\"sslQuorum=true\"",
        "ZOO_CFG_EXTRA=sessionRequireClientSaslAuth=true",
        "ZOO_CFG_EXTRA=tickTime=1 sslquorum=true",
        "ZOO_CFG_EXTRA=datadir=/a",
        "ZOO_CFG_EXTRA=sever.2=b:2888:3888",
        "ZOO_CFG_EXTRA=requireClientAuthScheme=sasl",
        "ZOO_CFG_EXTRA=secureClientPort=2281",
        "ZOO_CFG_EXTRA=ssl.keyStore.password=top hunter2",
        "ZOO_CFG_EXTRA=ssl.keyStore.password=top hunter2=ssl",
        "ZOO_CFG_requireClientAuthScheme=sasl",
        "ALLOW_EMPTY_PASSWORD=no",
        "ZOO_ALLOW_EMPTY_PASSWORD=no",
        "ZOOKEEPER_ALLOW_ANONYMOUS_LOGIN=no",
        "ZOO_DISABLE_AUTH=false",
        "ZOO_CFG_sslQuorun=true",
        "ZOO_TICK_TIME=1\nskipACL=yes",
        "ZOO_PORT_NUMBER=1|ZOOKEEPER_CLIENT_PORT=2",
        "ZOOKEEPER_SERVERS=a:1:2;b:1:2",
        "ZOOKEEPER_SERVERS=a:1:2,b:1:2|ZOOKEEPER_SERVER_ID=1",
        "ZOOKEEPER_SECURE_CLIENT_PORT=2182|ZOOKEEPER_CLIENT_PORT=2181",
        "ZOOKEEPER_SSL_QUORUM=on",
        "ZOOKEEPER_SASL_ENABLED=true",
        "ZOOKEEPER_REQUIRE_CLIENT_AUTH_SCHEME=sasl",
        "ZOOKEEPER_PASSWORD=hunter2",
        "ZOOKEEPER_OPTS=-Djava.security.auth.login.config=/a",
    ] {
        Container::new(&[]).refuses(variables, variables.split('=').next().unwrap());
    }
}

#[test]
fn password_from_a_file_stays_one_value_and_private() {
    let password = "it's \"my\", \\ pass;\nword $(x)";
    let container = Container::new(&[]).with("/secret", &format!("\u{feff}{password}\r\n"));
    let file = container.path("/secret").display().to_string();
    let tls = "ZOO_TLS_CLIENT_ENABLE=yes|ZOO_TLS_CLIENT_KEYSTORE_FILE=/k";
    let variables =
        format!("{LOGINS}|ZOO_SERVER_PASSWORDS_FILE={file}|{tls}|ZOO_TLS_CLIENT_KEYSTORE_PASSWORD_FILE={file}");
    container.check(&variables, "ssl.keyStore.location=/k");
    let [config, jaas] = ["/conf/zoo.cfg", "/conf/zoo_jaas.conf"].map(|path| container.path(path));
    assert_eq!(read(&config).unwrap().1["ssl.keyStore.password"], password);
    let users = JaasFile::read(&jaas, &|_| None).unwrap();
    assert_eq!(
        users
            .section("Server")
            .unwrap()
            .first()
            .option("user_app")
            .unwrap()
            .reveal(),
        password
    );
    for path in [config, jaas] {
        assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o600);
    }
}

#[test]
fn file_of_variables_from_windows_means_the_same() {
    let written = |variables: &str| {
        let container = Container::new(&["/bitnami"]);
        container.check(variables, "dataDir=/bitnami/zookeeper/data");
        fs::read_to_string(container.path("/conf/zoo_jaas.conf")).unwrap()
    };
    let variables =
        format!("{LOGINS}|ZOO_CLIENT_USER=app|ZOO_CLIENT_PASSWORD=b|ZOO_CONF_DIR=/conf|ZOO_DATA_DIR=/data|");
    assert_eq!(
        written(&format!("\u{feff}{}", variables.replace('|', "\r|"))),
        written(&variables)
    );
}

#[test]
fn changed_secret_is_followed_in_a_generated_file_only() {
    let container = Container::new(&[]).with("/secret", "old");
    let tls = "ZOO_TLS_CLIENT_ENABLE=yes|ZOO_TLS_CLIENT_KEYSTORE_FILE=/k|ZOO_TLS_CLIENT_KEYSTORE_PASSWORD";
    let variables = format!("{tls}_FILE={}", container.path("/secret").display());
    container.check(&variables, "ssl.keyStore.password=old");
    let config = container.path("/conf/zoo.cfg");
    let reconfigured = fs::read_to_string(&config).unwrap() + "dynamicConfigFile=/conf/d\n";
    let container = container.with("/conf/zoo.cfg", &reconfigured).with("/secret", "new");
    container.check(&variables, "ssl.keyStore.password=new");
    assert_eq!(
        fs::read_to_string(&config).unwrap(),
        reconfigured.replace("=old", "=new")
    );
    assert_eq!(fs::metadata(&config).unwrap().permissions().mode() & 0o777, 0o600);
    container.check(&format!("{tls}=third"), "ssl.keyStore.password=third");
    let own = Container::new(&[]).with("/conf/zoo.cfg", &reconfigured);
    own.refuses(&format!("{tls}=hunter2"), "ZOO_TLS_CLIENT_KEYSTORE_PASSWORD");
}

#[test]
fn variable_must_not_lead_data_away_from_a_new_volume() {
    let confluent = &["/var/lib/zookeeper/data", "/var/lib/zookeeper/log"][..];
    for (variables, mounts) in [
        (
            "ZOO_DATA_DIR=/opt/bitnami/zookeeper/data|ALLOW_ANONYMOUS_LOGIN=yes",
            &["/bitnami"][..],
        ),
        ("ZOO_DATA_DIR=/opt/bitnami/zookeeper/data", &["/bitnami"]),
        ("ZOO_DATA_LOG_DIR=/log|ZOO_SERVER_ID=1", &["/bitnami"]),
        (
            "ZOOKEEPER_DATA_DIR=/var/lib/zookeeper|ZOOKEEPER_CLIENT_PORT=1",
            confluent,
        ),
        ("ZOOKEEPER_DATA_DIR=/data|ALLOW_ANONYMOUS_LOGIN=yes", confluent),
        ("ZOOKEEPER_DATA_LOG_DIR=/log|ZOOKEEPER_CLIENT_PORT=1", confluent),
        ("ZOOKEEPER_DATA_LOG_DIR=/var/lib/zookeeper/log", &confluent[..1]),
        ("ZOOKEEPER_DATA_DIR=/other|ZOO_MY_ID=1", &["/data"]),
    ] {
        Container::new(mounts).refuses(variables, variables.split('=').next().unwrap());
    }
    Container::new(&["/bitnami", "/my\\040data"]).check("ZOO_SERVER_ID=1|ZOO_DATA_DIR=/my data", "dataDir=/my data");
    Container::new(&["/data"]).check("ZOO_MY_ID=1|ZOO_DATA_DIR=/other", "dataDir=/other");
    Container::new(&["/bitnami"]).check(
        "ZOO_DATA_DIR=/bitnami/zookeeper/data",
        "dataLogDir=/bitnami/zookeeper/data",
    );
}

#[test]
fn data_goes_to_the_volume_that_is_attached() {
    let [bitnami, confluent] = ["ALLOW_ANONYMOUS_LOGIN=yes", "ZOOKEEPER_CLIENT_PORT=2181"];
    let (data, log) = ("/var/lib/zookeeper/data", "/var/lib/zookeeper/log");
    for (variables, mounts, expected) in [
        (bitnami, &["/bitnami"][..], ["/bitnami/zookeeper/data"; 2]),
        ("", &["/bitnami/zookeeper"], ["/bitnami/zookeeper/data"; 2]),
        (confluent, &["/bitnami/zookeeper/data"], ["/bitnami/zookeeper/data"; 2]),
        (
            bitnami,
            &["/bitnami", "/datalog"],
            ["/bitnami/zookeeper/data", "/datalog"],
        ),
        (bitnami, &["/data"], ["/data"; 2]),
        ("", &["/data"], ["/data"; 2]),
        ("", &["/data", "/datalog"], ["/data", "/datalog"]),
        ("ZOO_MY_ID=1", &["/data", WURSTMEISTER], [WURSTMEISTER; 2]),
        ("", &["/data", WURSTMEISTER], [WURSTMEISTER; 2]),
        (confluent, &[], ["/data", "/datalog"]),
        (confluent, &[data, log], [data, log]),
        (confluent, &["/var/lib/zookeeper"], [data, log]),
        (confluent, &[data], [data, data]),
        (
            confluent,
            &["/var/lib/zookeeper/data/version-2", "/var/lib/zookeeper/log/version-2"],
            [data, log],
        ),
        (
            "ZOO_MY_ID=1|ZOO_DATA_DIR=/var/lib/zookeeper/data",
            &["/var/lib/zookeeper"],
            [data, data],
        ),
    ] {
        Container::new(mounts).check(
            variables,
            &format!("dataDir={}|dataLogDir={}", expected[0], expected[1]),
        );
    }
}

#[test]
fn existing_data_is_never_passed_over() {
    let with_data = |mount, folder| Container::new(&[mount]).with(&format!("{folder}/version-2/snapshot.0"), "");
    let bitnami = "ALLOW_ANONYMOUS_LOGIN=yes";
    with_data("/bitnami", "/data").check(bitnami, "dataDir=/data");
    let both = with_data("/bitnami", "/data").with("/bitnami/zookeeper/data/version-2/log.1", "");
    both.refuses(bitnami, "ZOO_DATA_DIR");
    let beside = Container::new(&["/data", WURSTMEISTER]).with("/data/version-2/snapshot.0", "");
    let beside = beside.with(&format!("{WURSTMEISTER}/version-2/log.1"), "");
    beside.refuses("", "ZOO_DATA_DIR");
    beside.check("ZEBU_IGNORE_OTHER_DATA=yes", "dataDir=/data");
    let confluent = with_data("/var/lib/zookeeper/data", "/var/lib/zookeeper/data");
    confluent.refuses(
        "ZOOKEEPER_CLIENT_PORT=1|ZOOKEEPER_DATA_DIR=/other",
        "ZOOKEEPER_DATA_DIR",
    );
    confluent.refuses("ZOOKEEPER_CLIENT_PORT=1", "ZOO_DATA_LOG_DIR");
    let own = confluent.with(&format!("/var/lib/zookeeper/data/{}", survey::LOG_MARK), "");
    own.check("ZOOKEEPER_CLIENT_PORT=1", "dataLogDir=/var/lib/zookeeper/data");
    fs::remove_file(own.path("/conf/zoo.cfg")).unwrap();
    let moved_away = own.with("/var/lib/zookeeper/data/version-2/zebu.expected", "");
    moved_away.refuses("ZOOKEEPER_CLIENT_PORT=1", "ZOO_DATA_LOG_DIR");
}

#[test]
fn file_of_the_user_must_not_hide_members_data_or_protection() {
    let container = Container::new(&[]).with("/conf/zoo.cfg", "dataDir=/data\nclientPort=2181\n");
    container.refuses(LOGINS, "ZOO_ENABLE_AUTH");
    container.refuses("ZOO_SERVERS=a:1:2,b:1:2", "ZOO_SERVERS");
    container.refuses("ZOO_DATA_LOG_DIR=/log", "ZOO_DATA_LOG_DIR");
    let harmless = "ZOO_4LW_COMMANDS_WHITELIST=ruok|ZOO_FIPS_MODE=no|ZOOKEEPER_SSL_QUORUM=false";
    assert_eq!(container.plan(harmless).unwrap().warnings.len(), 2);
    container.check(harmless, "!4lw");
}

#[test]
fn file_of_the_small_image_gives_way_only_to_variables_and_volumes() {
    let small = |mounts| Container::new(mounts).with("/conf/zoo.cfg", "a=b").with(SHIPPED, "a=b");
    small(&[]).check("", "a=b");
    small(&[]).refuses("MYID=2|SERVERS=a,b,c", "SERVERS");
    let member = small(&[]).with("/data/version-2/currentEpoch", "1");
    member.refuses("", "/data");
    assert!(member.plan("JAVA_TOOL_OPTIONS=-Dzookeeper.server.1=a:1:2").is_ok());
    let with_own_file = small(&[]).with("/conf/zoo.cfg", "dataDir=/data");
    assert_eq!(with_own_file.plan("").unwrap().new_id, None);
    small(&[]).check("ZOO_TICK_TIME=7", "tickTime=7");
    small(&["/bitnami"]).check("", "dataDir=/bitnami/zookeeper/data");
}

#[test]
fn file_of_the_small_image_is_refused_beside_variables_that_no_entry_point_has_read() {
    let container = Container::new(&[])
        .with("/conf/zoo.cfg", "dataDir=/data")
        .with(SHIPPED, "dataDir=/data");
    let volumes = Volumes::new(container.root.path().to_owned(), &container.mountinfo);
    for (variables, is_refused) in [
        ("", false),
        ("ZOO_TICK_TIME=1", false),
        ("ZOO_SERVERS=a:1:2,b:1:2", true),
        (LOGINS, true),
    ] {
        let pairs = variables.split('|').filter_map(|it| it.split_once('='));
        let environment = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        assert_eq!(
            Plan::check_shipped(&environment, &volumes).is_err(),
            is_refused,
            "{variables}"
        );
    }
}

#[test]
fn table_names_only_known_keys_and_each_variable_once() {
    for (name, effect) in rows() {
        assert_eq!(rows().filter(|row| row.0 == *name).count(), 1, "{name}");
        let keys = match effect {
            Effect::Key(key) | Effect::Switch(key) | Effect::Detail(_, key) => vec![*key],
            Effect::Enable(settings, _) => settings.iter().map(|(key, _)| *key).collect(),
            Effect::Id | Effect::Special(_) | Effect::Nothing(_) => Vec::new(),
        };
        assert!(keys.iter().all(|key| crate::table::by_key(key).is_some()), "{name}");
    }
}

#[test]
fn page_lists_every_variable() {
    let mut page = "\n## Defaults\n\n| Image | Settings |\n|---|---|\n".to_owned();
    let shown = |settings: &[(&str, &str)]| {
        let settings = settings.iter().map(|(key, value)| match value.starts_with("org.") {
            true => format!("`{key}=…{}`", value.rsplit('.').next().unwrap_or_default()),
            false => format!("`{key}={value}`"),
        });
        settings.collect::<Vec<_>>().join(", ")
    };
    writeln!(page, "| All | {} |", shown(table::DEFAULTS)).unwrap();
    for dialect in Dialect::ALL {
        let name = format!("{dialect:?}").replace(&format!("({WURSTMEISTER:?})"), "");
        writeln!(page, "| {name} | {} |", shown(table::defaults(dialect))).unwrap();
    }
    for (dialect, rows) in GROUPS {
        let title = dialect.map_or("Common".to_owned(), |dialect| format!("{dialect:?}"));
        writeln!(page, "\n## {title}\n\n| Variable | Becomes |\n|---|---|").unwrap();
        for (name, effect) in rows {
            let becomes = match effect {
                Effect::Key(key) => format!("`{key}`"),
                Effect::Switch(key) => format!("`{key}`; write `yes` or `no`"),
                Effect::Enable(settings, _) => format!("{}, if the variable is `yes`", shown(settings)),
                Effect::Detail(switch, key) => format!("`{key}`, if `{switch}` is `yes`"),
                Effect::Id => "the server's id, in the file `myid`".to_owned(),
                Effect::Special(text) => (*text).to_owned(),
                Effect::Nothing(why) => format!("nothing, because {why}"),
            };
            writeln!(page, "| `{name}` | {becomes} |").unwrap();
        }
    }
    generated_page::check("container-variables.md", "page_lists_every_variable", &page);
}

const WURSTMEISTER: &str = "/opt/zookeeper-3.4.13/data";

#[test]
fn volumes_of_debezium_and_wurstmeister_are_adopted() {
    let debezium = || Container::new(&["/zookeeper/data", "/zookeeper/txns"]);
    debezium().check(
        "",
        "dataDir=/zookeeper/data|dataLogDir=/zookeeper/txns|clientPort=2181|!server.",
    );
    let without_log = Container::new(&["/zookeeper/data"]).with("/zookeeper/data/version-2/snapshot.5", "");
    without_log.refuses("", "ZOO_DATA_LOG_DIR");
    let with = |file| Container::new(&[WURSTMEISTER]).with(&format!("{WURSTMEISTER}/version-2/{file}"), "");
    with("log.1").check(
        "ZOOKEEPER_CLIENT_PORT=1",
        &format!("dataLogDir={WURSTMEISTER}|snapshot.trust.empty=true"),
    );
    with("log.1f").check("", &format!("dataDir={WURSTMEISTER}|!snapshot.trust.empty"));
    Container::new(&["/opt"]).check("", "dataDir=/data");
}

#[test]
fn an_installation_is_recognized_whatever_its_version() {
    for top in [
        "/opt/zookeeper-3.4.6",
        "/opt/apache-zookeeper-3.5.9-bin",
        "/opt/zookeeper-3.5.4-beta",
    ] {
        let (data, file) = (format!("{top}/data"), format!("{top}/conf/zoo.cfg"));
        let folders = format!("dataDir={data}|dataLogDir={data}");
        Container::new(&[&data]).check("", &folders);
        Container::new(&[top, "/data"]).check("", &folders);
        let used = Container::new(&[&data]).with(&format!("{data}/version-2/log.1"), "");
        used.check("", &format!("{folders}|snapshot.trust.empty=true"));
        Container::new(&[&data, &file]).with(&file, "").refuses("", &data);
        let configured = Container::new(&[&file]).with(&file, "");
        configured.refuses("", &file);
        configured.check("ZOO_DATA_DIR=/own", "dataDir=/own");
    }
    for copy in ["backup", "3.4.6.bak", "3.4.6-old", "2026-12-01", "20261201"] {
        Container::new(&[&format!("/opt/zookeeper-{copy}/data")]).check("", "dataDir=/data");
    }
}

#[test]
fn member_of_an_ensemble_does_not_start_alone() {
    let three =
        "server.1=zookeeper-1:2888:3888|server.2=0.0.0.0:2888:3888|server.3=zookeeper-3:2888:3888|clientPort=2181";
    for other in ["", "ZOO_PORT=2181", "ZOOKEEPER_CLIENT_PORT=2181"] {
        Container::new(&[]).check(&format!("SERVER_ID=2|SERVER_COUNT=3|{other}"), three);
    }
    assert_eq!(Container::new(&[]).plan("SERVER_COUNT=3").unwrap().new_id, Some(1));
    Container::new(&[]).check("SERVER_COUNT=1", "!server.");
    Container::new(&[]).check("SERVER_ID=web|SERVER_COUNT=3|ZOO_SERVERS=server.1=a:1:2", "!server.2");
    for variables in ["SERVER_COUNT=three", "SERVER_COUNT=0", "SERVER_COUNT=3|SERVER_ID=4"] {
        Container::new(&[]).refuses(variables, "SERVER_COUNT");
    }
    Container::new(&[])
        .with("/conf/zoo.cfg", "dataDir=/data")
        .refuses("SERVER_COUNT=3", "SERVER_COUNT");
    for file in ["data/myid", "conf/zoo.cfg"] {
        let member = Container::new(&["/zookeeper"]).with(&format!("/zookeeper/{file}"), "2");
        member.refuses("", "/zookeeper/data");
        member.check(
            "ZOO_DATA_DIR=/zookeeper/data|ZOO_DATA_LOG_DIR=/zookeeper/txns",
            "dataDir=/zookeeper/data",
        );
    }
}

#[test]
fn data_of_a_java_member_is_served_alone_only_on_request() {
    for (data, variables) in [
        ("/data", ""),
        ("/zookeeper/data", "ZOO_DATA_LOG_DIR=/zookeeper/data"),
        ("/own", "ZOO_DATA_DIR=/own|ZOO_DATA_LOG_DIR=/own"),
    ] {
        let member = || {
            let files = ["currentEpoch", "log.1"].map(|name| format!("{data}/version-2/{name}"));
            files
                .iter()
                .fold(Container::new(&[data]), |it, file| it.with(file, "1"))
        };
        member().refuses(variables, data);
        member().check(
            &format!("{variables}|ZOO_SERVERS=server.1=a:1:2"),
            &format!("dataDir={data}"),
        );
        let restored = member().with(&format!("{data}/version-2/zebu.ensemble"), "");
        assert!(restored.plan(variables).unwrap().warnings[0].ends_with("runs alone"));
        restored.check(variables, &format!("dataDir={data}"));
    }
    let only_member = Container::new(&["/data"]).with("/data/version-2/currentEpoch", "1");
    only_member.check("ZOO_STANDALONE_ENABLED=false", "standaloneEnabled=false");
}

#[test]
fn mounted_file_that_is_not_read_is_named() {
    const THREE: &str = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2";
    for (mount, file) in [
        ("/opt/zk/conf/zoo.cfg", "/opt/zk/conf/zoo.cfg"),
        ("/etc/kafka", "/etc/kafka/zookeeper.properties"),
        ("/opt/zk", "/opt/zk/conf/zoo.cfg"),
    ] {
        let with = |text| Container::new(&[mount]).with(file, text);
        with(THREE).refuses("", file);
        with("sessionRequireClientSASLAuth=true").refuses("", file);
        for (text, variables) in [
            ("zookeeper.ssl.client.enable=true\nrequireClientAuthScheme=sasl", ""),
            ("authProvider.1=a", "KAFKA_OPTS=-Dzookeeper.authProvider.sasl=a"),
            ("sslQuorum=true", "KAFKA_OPTS=-Dzookeeper.sslQuorum=true"),
            ("tickTime=1\nsslQuorum=false", ""),
            (THREE, "ZOO_SERVERS=server.1=a:1:2"),
        ] {
            let warnings = with(text).plan(variables).unwrap().warnings;
            assert!(warnings[0].starts_with(&format!("{file}: is not read")), "{warnings:?}");
        }
    }
}

#[test]
fn mounted_file_of_any_name_is_judged_by_its_keys() {
    const TEMPLATE: &str = "/etc/confluent/docker/zookeeper.properties.template";
    for (mount, file) in [(TEMPLATE, TEMPLATE), ("/conf", "/conf/zoo1.cfg"), ("/zk", "/zk")] {
        let with = |text| Container::new(&[mount]).with(file, text);
        with("server.1=a:1:2\nserver.2=b:1:2").refuses("", file);
        with("clientPort=1\nsslQuorum=true").refuses("", file);
        let template = with("clientPort=1\nsecureClientPort={{ env['PORT'] }}");
        assert_eq!(template.plan("").unwrap().warnings.len(), 1);
    }
    let others = Container::new(&["/app"]).with("/app/a.properties", "server.port=1\nssl.protocol=TLS");
    assert!(others.plan("").unwrap().warnings.is_empty());
    let appended = Container::new(&[]).with(TEMPLATE, "sslQuorum=true");
    appended.refuses("", TEMPLATE);
}

#[test]
fn list_of_members_that_the_server_reads_is_not_called_unread() {
    for (file, variables) in [
        ("/data/zoo.cfg.dynamic.kept", ""),
        ("/data/members.cfg", "ZOO_CFG_EXTRA=dynamicConfigFile=/data/members.cfg"),
    ] {
        let container = Container::new(&["/data"]).with(file, "server.1=a:1:2\nserver.2=b:1:2");
        assert!(container.plan(variables).unwrap().warnings.is_empty());
    }
}

#[test]
fn history_in_an_anonymous_volume_does_not_hide_a_volume_that_is_added_later() {
    for (data, log) in [
        (WURSTMEISTER, WURSTMEISTER),
        ("/zookeeper/data", "/zookeeper/txns"),
        ("/a", "/a"),
    ] {
        let files = [
            ("/data", "snapshot.0"),
            ("/datalog", "log.1"),
            (data, "snapshot.5"),
            (log, "log.1"),
        ];
        let container = files.iter().fold(Container::new(&[data, log]), |it, (folder, file)| {
            it.with(&format!("{folder}/version-2/{file}"), "")
        });
        let hidden = |data: &str, log: &str| {
            let [data, log] = [data, log].map(Path::new);
            findings::hidden_data(&container.volumes().survey(&[data, log], true), data, log)
        };
        let warning = hidden("/data", "/datalog").unwrap();
        let advice = format!("ZOO_DATA_DIR={data} and ZOO_DATA_LOG_DIR={log}");
        assert!(warning.contains(&advice), "{warning}");
        assert_eq!(hidden(data, log), None);
        assert_eq!(container.plan("").is_err_and(|it| it.contains(&advice)), data != "/a");
        container.check(
            &advice.replace(" and ", "|"),
            &format!("dataDir={data}|dataLogDir={log}"),
        );
    }
}

#[test]
#[ignore = "long form: tries a thousand setups"]
fn next_container_finds_the_log_where_the_first_has_put_it() {
    let all = [
        "/data",
        "/datalog",
        "/var/lib/zookeeper/data",
        "/var/lib/zookeeper/log",
        "/bitnami",
        "/zookeeper",
    ];
    let images = [
        "",
        "ZOO_MY_ID=1",
        "ZOOKEEPER_CLIENT_PORT=1",
        "ALLOW_ANONYMOUS_LOGIN=yes",
    ];
    let folders = [
        "",
        "ZOOKEEPER_DATA_DIR=/data",
        "ZOOKEEPER_DATA_LOG_DIR=/datalog",
        "ZOO_DATA_DIR=/zookeeper",
    ];
    let mut started = 0;
    for chosen in 0..1 << all.len() {
        let mounts = Vec::from_iter((0..all.len()).filter(|bit| chosen >> bit & 1 == 1).map(|bit| all[bit]));
        for variables in images
            .iter()
            .flat_map(|image| folders.map(|folder| format!("{image}|{folder}")))
        {
            let container = Container::new(&mounts);
            let Ok(first) = container.plan(&variables) else {
                continue;
            };
            for (folder, file) in [(&first.data_dir, "snapshot.0"), (&first.data_log_dir, "log.1")] {
                fs::create_dir_all(folder.join("version-2")).unwrap();
                fs::write(folder.join("version-2").join(file), "").unwrap();
            }
            let next = container
                .plan(&variables)
                .map(|next| (next.data_dir, next.data_log_dir));
            assert_eq!(next, Ok((first.data_dir, first.data_log_dir)), "{variables} {mounts:?}");
            started += 1;
        }
    }
    assert!(started > 500, "{started}");
}

#[test]
fn mounted_script_with_a_protection_must_lie_beside_the_configuration() {
    const SCRIPT: &str = "/opt/zk/conf/java.env";
    let with = |text| Container::new(&["/opt/zk/conf"]).with(SCRIPT, text);
    let login = "JVMFLAGS=\"-Xmx1g -Djava.security.auth.login.config=/a\"";
    with(login).refuses("", SCRIPT);
    with(login).with("/conf/zoo.cfg", "dataDir=/data").refuses("", SCRIPT);
    with(login).with("/conf/java.env", login).check("", "dataDir=/data");
    with("# -Dzookeeper.sslQuorum=true\nA=-Dcom.sun.management.jmxremote.ssl=false").check("", "dataDir=/data");
}

#[test]
fn member_of_an_unknown_image_does_not_begin_to_serve_alone() {
    for (variables, name) in [
        ("ANY=a:2888:3888,b:2888:3888", "ANY"),
        ("MORE_1=server.1=a:2888:3888|MORE_2=server.2=a:2889:3889", "MORE_1"),
        ("MYID=2|SERVERS=a,b,c", "SERVERS"),
        ("ZK_CLUSTER=a:2888,b:2888", "ZK_CLUSTER"),
        ("ZK_REPLICAS=3", "ZK_REPLICAS"),
        ("HOSTS=a,b,c", "HOSTS"),
        ("MAX_SERVERS=3", "MAX_SERVERS"),
        ("MY_ID=2", "MY_ID"),
        ("myid=2|zoogroup=a,b,c", "myid"),
        ("zk_servers=a,b,c", "zk_servers"),
        ("MY_ZOOKEEPER_HOST_1=a|MY_ZOOKEEPER_HOST_2=b", "MY_ZOOKEEPER_HOST_2"),
    ] {
        let with = |file| Container::new(&["/data"]).with(&format!("/data/version-2/{file}"), "");
        Container::new(&[]).refuses(variables, name);
        with("snapshot.5")
            .with("/data/version-2/currentEpoch", "1")
            .refuses(variables, name);
        let alone = with("snapshot.5").plan(variables).unwrap();
        assert!(alone.warnings[0].starts_with(&format!("{name}: seems to ")));
        let named = format!("{variables}|ZOO_MY_ID=1|ZOO_SERVERS=server.1=a:1:2;2181");
        assert!(Container::new(&[]).plan(&named).is_ok());
    }
    for variables in ["ZOOKEEPER_HOSTS=a,b,c", "ZOO_HOST_2=b", "ZOOKEEPER_NODE_COUNT=3"] {
        Container::new(&[]).refuses(variables, variables.split('=').next().unwrap());
    }
    Container::new(&[]).refuses("MYID=2|ZOOKEEPER_SERVER_1=a:1:2|ZOOKEEPER_SERVER_2=b:1:2", "MYID");
    let own_file = Container::new(&[]).with("/conf/zoo.cfg", "dataDir=/data\nserver.1=a:1:2\nserver.2=b:1:2");
    own_file.refuses("MYID=2", "MYID");
    let with_id = Container::new(&["/var/zookeeper"]).with("/var/zookeeper/myid", "2");
    with_id.refuses("", "/var/zookeeper/myid");
    with_id.check("ZOO_MY_ID=2", "dataDir=/data");
}

#[test]
fn foreign_variables_that_name_no_ensemble_stop_nothing() {
    for (variables, warnings) in [
        (
            "MORE_1=server.1=a:2888:3888|MYID=1|SERVERS=a|ZK_REPLICAS=1|ZK_HEAP_SIZE=64",
            0,
        ),
        (
            "ZK_HOSTS=a:2181,b:2181|KAFKA_SERVERS=a,b|KAFKA_REPLICAS=3|DB_HOST_2=b",
            1,
        ),
        (
            "ZK_ENV_ZOO_SERVERS=a:2888:3888 b:2888:3888|ZK_SERVER_2_PORT=tcp://10.0.0.2:2181",
            0,
        ),
        ("TIMES=1:28:38|NET=fd00::1,fd00::2|ZK_SASL_ENABLED=false", 0),
        ("ZK_PASSWORD=hunter2|ZK_DATA_DIR=/zk|S3_BUCKET=a|S3_PREFIX=b", 3),
    ] {
        let found = Container::new(&[]).plan(variables).unwrap().warnings;
        assert!(
            found.len() == warnings && !found.concat().contains("hunter2"),
            "{found:?}"
        );
    }
}

#[test]
fn data_of_unknown_images_is_found_on_volumes() {
    let both = Some("set ZOO_DATA_DIR=/a and ZOO_DATA_LOG_DIR=/b/c ");
    for (files, expected) in [
        ("/a/version-2/snapshot.5 /b/c/version-2/log.1", both),
        ("/a/version-2/snapshot.0 /b/c/version-2/log.1", both),
        ("/data/zk/version-2/snapshot.5.gz", Some("ZOO_DATA_DIR=/data/zk ")),
        (
            "/a/version-2/log.1",
            Some("set ZOO_DATA_DIR=/a and ZOO_DATA_LOG_DIR=/a "),
        ),
        (
            "/a/version-2/snapshot.5",
            Some("set ZOO_DATA_DIR=/a and ZOO_DATA_LOG_DIR=/a "),
        ),
        (
            "/a/manifest.json /a/part-1/version-2/log.1",
            Some("/a has a backup. Restore it"),
        ),
        (
            "/data/version-2/snapshot.5 /a/manifest.json /a/part-1/version-2/log.1",
            None,
        ),
        (
            "/a/version-2/snapshot.5 /a/version-2.bak/log.1=ZKLG",
            Some("attach the volume with"),
        ),
        ("/a/log.1=ZKLG", Some("mount it at /data/version-2")),
        (
            "/data/version-2/snapshot.5 /b/version-2/log.6",
            Some("set ZOO_DATA_LOG_DIR=/b "),
        ),
        ("/a/1/2/3/4/5/version-2/log.1", Some("/a/1/2/3/4/5 ")),
        ("/a/1/2/3/4/5/6/version-2/log.1", None),
        ("/a/log.1=text /a/version-2/snapshot.0", None),
        ("/unmounted/version-2/log.1 /data/version-2.old/log.1=ZKLG", None),
        ("/datalog/version-2/log.1 /a/version-2/log.1", None),
        (
            "/data/version-2/snapshot.5 /a/version-2/snapshot.5 /a/version-2/log.1",
            None,
        ),
    ] {
        let container = files.split(' ').fold(Container::new(&["/a", "/b"]), |container, file| {
            let (path, text) = file.split_once('=').unwrap_or((file, ""));
            container.with(path, text)
        });
        let found = match container.judge("/data", "/datalog", Company::Spared) {
            Ok(Start::Unfilled { found, .. }) => Some(found),
            Ok(Start::LostLog { found }) => found,
            Ok(Start::Whole | Start::New) => None,
            Err(refusal) => panic!("{files}: {refusal}"),
        };
        assert_eq!(found.is_some(), expected.is_some(), "{files}: {found:?}");
        assert!(
            found.iter().zip(expected).all(|(text, part)| text.contains(part)),
            "{found:?}"
        );
    }
}

#[test]
fn new_volume_is_closed_to_other_users_unless_it_is_a_folder_of_the_host() {
    let mut container = Container::new(&[]).with("/data/a", "").with("/datalog/a", "");
    container.mountinfo += "8 1 8:1 /srv/log /datalog rw - ext4 /dev/a rw\n";
    let folders = ["/data", "/datalog"].map(|it| container.path(it));
    for folder in &folders {
        fs::set_permissions(folder, fs::Permissions::from_mode(0o777)).unwrap();
    }
    container.check("", "dataDir=/data");
    assert_eq!(
        folders.map(|it| fs::metadata(it).unwrap().permissions().mode() & 0o777),
        [0o775, 0o777]
    );
}

#[test]
fn switch_for_logins_without_users_is_only_a_warning_beside_a_mounted_file() {
    let container = Container::new(&["/bitnami/zookeeper/data"]);
    container.refuses("ZOO_ENABLE_AUTH=yes", "ZOO_ENABLE_AUTH");
    let container = container.with("/conf/zoo.cfg", "dataDir=/bitnami/zookeeper/data\nclientPort=2181\n");
    let plan = container.plan("ZOO_ENABLE_AUTH=yes|ZOO_SERVER_ID=0").unwrap();
    assert!(matches!(&plan.warnings[..], [only] if only.starts_with("ZOO_ENABLE_AUTH: has no effect")));
    for wish in [
        "ALLOW_ANONYMOUS_LOGIN=no",
        "ZOO_SERVER_USERS=app",
        "ZOO_CLIENT_PASSWORD=hunter2",
    ] {
        container.refuses(&format!("ZOO_ENABLE_AUTH=yes|{wish}"), "ZOO_ENABLE_AUTH");
    }
}
