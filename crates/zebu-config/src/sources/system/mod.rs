//! Reads Java system properties from `-D` arguments, from environment variables that hold JVM options, and from the
//! shell scripts that set those variables.

mod logging;
mod unevaluated;
mod unread;

use std::path::Path;

use zebu_proto::text;

pub(crate) use self::unevaluated::Unevaluated;
use self::unread::Unread;
use crate::model::error::ConfigError;
use crate::model::notice::{Notice, NoticeKind, Place};
use crate::model::observing::Spans;
use crate::model::security::property_of_every_jvm;
use crate::sources::otel;
use crate::sources::shell::{Assigned, Outlook, UNKNOWN, Variables, is_odd_space};
use crate::sources::text::read_lines;

/// Environment variables that hold JVM options, lowest priority first.
///
/// The JVM itself reads `JAVA_TOOL_OPTIONS` and `JDK_JAVA_OPTIONS` before its command line, and `_JAVA_OPTIONS` after
/// it. The rest are passed on the command line: those up to `EXTRA_ARGS` by Kafka's scripts, `JAVA_OPTS` by Debian's
/// service, and `SERVER_JVMFLAGS` and `JVMFLAGS` by Java ZooKeeper's start script.
const VARIABLES: [&str; 14] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "JAVA_DEBUG_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "JAVA_OPTS",
    "SERVER_JVMFLAGS",
    "JVMFLAGS",
    "_JAVA_OPTIONS",
];

/// Environment variables from which the JVM itself reads options. In these variables, quotes can enclose spaces within
/// an option, and a backslash is an ordinary character.
///
/// Other variables reach the JVM through a start script, as in `java $JVMFLAGS`. The shell splits their values at every
/// space, regardless of quotes and backslashes.
///
/// Source: `Arguments::parse_options_buffer` and `JLI_AddArgsFromEnvVar` of the JDK, `zkServer.sh`.
const READ_BY_JVM: [&str; 3] = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"];

/// If this environment variable is not empty, Java ZooKeeper's start script does not create missing data directories.
const NO_AUTOCREATE: &str = "ZOO_DATADIR_AUTOCREATE_DISABLE";

/// Kafka's script passes `JAVA_DEBUG_OPTS` on only if this variable is not empty.
const KAFKA_DEBUG: &str = "KAFKA_DEBUG";

/// OpenTelemetry's standard environment variable for the collector URL.
const OTLP_ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";

/// Environment variable that tells zebu not to read the scripts in `FILES`, such as `java.env`. A start script sets it
/// after sourcing those scripts itself. The shell's result is more reliable, because zebu cannot evaluate conditionals.
const SOURCED: &str = "ZEBU_ENV_SOURCED";

/// Names of the shell scripts next to `zoo.cfg` that set JVM options, in the order that ZooKeeper's start scripts
/// source them. The file named `environment` exists only in Debian's package.
///
/// Source: `zkEnv.sh`.
const FILES: [&str; 3] = ["environment", "zookeeper-env.sh", "java.env"];

/// Java ZooKeeper's main class. `zkServer.sh` passes it with `-D`, only so that monitoring tools find the process.
const MAIN_CLASS: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";

/// `java` options that take their value as a separate argument.
const OPTIONS_WITH_ARGUMENT: [&str; 10] = [
    "-cp",
    "-classpath",
    "--class-path",
    "-p",
    "--module-path",
    "--add-modules",
    "--add-opens",
    "--add-exports",
    "--add-reads",
    "-jar",
];

/// A server's system properties, lowest priority first.
///
/// ```
/// use zebu_config::SystemProperties;
///
/// let mut properties = SystemProperties::default();
/// properties.add_argument("zookeeper.snapCount=5000");
/// properties.add_argument("jute.maxbuffer=0x400000");
/// ```
#[derive(Clone, Default)]
pub struct SystemProperties {
    /// Values of the environment variables that the server reads. Unset variables are omitted.
    variables: Vec<(&'static str, String)>,
    /// Looks up environment variables that are not in `variables`. A script such as `java.env` can refer to any
    /// variable, so zebu cannot know all the names in advance.
    others: Option<fn(&str) -> Option<String>>,
    from_arguments: Vec<Property>,
    unread: Unread,
}

/// The system properties from all sources, lowest priority first. Also holds notices for the user about input that was
/// ignored or malformed, such as the JVM option `-Xmx1g` or an unclosed quote.
#[derive(Debug, Default)]
pub(crate) struct Properties {
    pub(crate) list: Vec<Property>,
    pub(crate) notices: Vec<Notice>,
    /// The parts of scripts that may set protection, but need a shell.
    pub(crate) unevaluated: Vec<Unevaluated>,
    /// Errors from files with options that cannot be read.
    pub(crate) errors: Vec<ConfigError>,
    /// The settings from the variables `OTEL_*`. Keys and properties take precedence.
    pub(crate) spans: Spans,
}

/// A system property.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Property {
    pub(crate) place: Place,
    pub(crate) name: String,
    pub(crate) value: String,
}

/// Shows only the names of variables and arguments. Their values are hidden, because they may contain passwords.
impl std::fmt::Debug for SystemProperties {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let variables = self.variables.iter().map(|(name, _)| *name);
        let arguments = self.from_arguments.iter().map(|property| property.name.as_str());
        f.debug_list().entries(variables).entries(arguments).finish()
    }
}

impl SystemProperties {
    /// Reads this process's environment; see [`SystemProperties::from_environment`].
    #[must_use]
    pub fn from_process_environment() -> Self {
        let variable = |name: &str| std::env::var_os(name).map(|value| value.to_string_lossy().into_owned());
        Self {
            others: Some(variable),
            unread: Unread::among(std::env::vars_os()),
            ..Self::from_environment(variable)
        }
    }

    /// Reads system properties from the environment variables that hold JVM options. The `variable` callback looks up a
    /// variable by name.
    ///
    /// From highest to lowest priority, the variables are `_JAVA_OPTIONS`, `JVMFLAGS`, `SERVER_JVMFLAGS`, `JAVA_OPTS`,
    /// `EXTRA_ARGS`, `KAFKA_OPTS`, Kafka's other variables, `JDK_JAVA_OPTIONS` and `JAVA_TOOL_OPTIONS`.
    ///
    /// Options are separated by spaces. As in Java, quoting works only in the three `*_OPTIONS` variables, which the
    /// JVM parses itself; elsewhere, quotes are ordinary characters. Options other than `-D` are ignored, and
    /// [`Config::load`](crate::Config::load) reports them in a notice.
    ///
    /// `Config::load` also looks for these variables in the scripts next to the configuration file: `zookeeper-env.sh`,
    /// `java.env` and Debian's `environment`. It skips the scripts if `ZEBU_ENV_SOURCED=1` indicates that a shell has
    /// already sourced them.
    pub fn from_environment(variable: impl Fn(&str) -> Option<String>) -> Self {
        let variables = VARIABLES
            .into_iter()
            .chain([
                NO_AUTOCREATE,
                KAFKA_DEBUG,
                SOURCED,
                OTLP_ENDPOINT,
                logging::VARIABLE,
                IN_IMAGE,
            ])
            .chain(otel::names());
        Self {
            variables: variables.filter_map(|name| Some((name, variable(name)?))).collect(),
            ..Self::default()
        }
    }

    /// Adds a `-D` argument from the command line: `name=value`, or `name` for an empty value. The name is either a
    /// system property or a `zoo.cfg` key. If a name is repeated, the last value takes effect.
    pub fn add_argument(&mut self, name_and_value: &str) {
        if name_and_value != MAIN_CLASS {
            self.from_arguments.push(property(Place::Argument, name_and_value));
        }
    }

    /// Returns the value of a system property that every JVM defines, such as `user.home`.
    #[must_use]
    pub fn of_every_jvm(name: &str) -> Option<String> {
        property_of_every_jvm(name)
    }

    /// Parses `options`, the value of the environment variable named `variable`, and returns its `-D` options as
    /// name-value pairs.
    ///
    /// This is meant for the command-line tools, which read their JVM options from different variables than the server.
    #[must_use]
    pub fn defined_in(variable: &str, options: &str) -> Vec<(String, String)> {
        let (words, _) = split(variable, options);
        let defines = words.iter().filter_map(|word| word.strip_prefix("-D"));
        let defines = defines.filter(|name_and_value| !name_and_value.is_empty());
        defines.map(name_and_value).collect()
    }

    /// Returns whether the environment is that of one of zebu's images.
    pub(crate) fn is_of_image(&self) -> bool {
        let mut variables = self.variables.iter();
        variables.any(|(name, value)| *name == IN_IMAGE && is_on(value))
    }

    /// Collects the properties from all sources, including scripts such as `java.env` in `folder`.
    pub(crate) fn collect(&self, folder: Option<&Path>) -> Properties {
        let mut properties = Properties::default();
        let environment = |name: &str| {
            let given = self.variables.iter().find(|(given, _)| *given == name);
            match (given, self.others) {
                (Some((_, value)), _) => Some(value.clone()),
                (None, Some(others)) => others(name),
                (None, None) => None,
            }
        };
        let scripts = folder.filter(|_| environment(SOURCED).is_none_or(|value| value.is_empty()));
        // Define `ZOOCFGDIR` (the configuration directory), because scripts such as `java.env` may refer to it.
        // ZooKeeper's start scripts do not export this variable, so zebu cannot read it from the environment.
        let folder_name = scripts.map(|folder| folder.display().to_string());
        let environment = |name: &str| match name {
            "ZOOCFGDIR" if folder_name.is_some() => folder_name.clone(),
            _ => environment(name),
        };
        let [variables, possible] = [Outlook::Certain, Outlook::Possible].map(|outlook| {
            let mut variables = Variables::new(&environment, &VARIABLES, outlook);
            // Like the start scripts, ignore paths that are not files.
            let files = FILES
                .iter()
                .filter_map(|name| Some(scripts?.join(name)))
                .filter(|path| path.is_file());
            properties.errors = files.filter_map(|path| variables.source(&path).err()).collect();
            variables
        });
        properties.add_doubts(&variables, &possible);
        if scripts.is_none() {
            // A shell has run the files, and has skipped such lines.
            let mut lines = Variables::new(&environment, &VARIABLES, Outlook::Certain);
            let files = FILES.iter().filter_map(|name| Some(folder?.join(name)));
            files
                .filter(|path| path.is_file())
                .for_each(|path| drop(lines.source(&path)));
            let notices = lines
                .odd_spaces
                .iter()
                .map(|place| Notice::new(place, NoticeKind::OddSpace));
            properties.notices.extend(notices);
        }
        let given = |name| match variables.assigned(name) {
            Some(Assigned { value, place }) => Some((place.clone(), value.clone())),
            None => Some((Place::Variable(name), environment(name)?)),
        };
        if let Some((place, _)) =
            given(NO_AUTOCREATE).filter(|(_, value)| !value.is_empty() && !value.contains(UNKNOWN))
        {
            let disabled = property(place, "zookeeper.datadir.autocreate=false");
            properties.list.push(disabled);
        }
        let known = |name| given(name).filter(|(_, value)| !value.is_empty() && !value.contains(UNKNOWN));
        properties.spans = otel::read(known, &mut properties.notices);
        if let Some((place, collector)) = given(OTLP_ENDPOINT).filter(|(_, value)| !value.is_empty())
            && known(otel::TRACES_ENDPOINT).is_none()
        {
            let endpoint = property(place, &format!("zookeeper.otlp.endpoint={collector}"));
            properties.list.push(endpoint);
        }
        for name in VARIABLES {
            let (place, options) = given(name).unwrap_or((Place::Default, String::new()));
            let is_meant = match name {
                "JAVA_DEBUG_OPTS" => known(KAFKA_DEBUG).is_some(),
                // Many other programs use this name, and their arguments may be secret.
                "EXTRA_ARGS" => options.contains("-D"),
                _ => true,
            };
            if !is_meant {
                continue;
            }
            if options.contains(is_odd_space) && matches!(place, Place::Variable(_)) {
                properties.notices.push(Notice::new(&place, NoticeKind::OddSpace));
            }
            let (words, is_whole) = split(name, &options);
            if let Some(Assigned { value, place }) = possible.assigned(name) {
                properties
                    .unevaluated
                    .extend(Unevaluated::among(place, &split(name, value).0, &words));
            }
            let words = properties.with_option_files(words);
            properties.add_options(&place, words);
            if !is_whole {
                properties.notices.push(Notice::new(&place, NoticeKind::OpenQuote));
            }
        }
        properties.list.extend_from_slice(&self.from_arguments);
        properties.notices.extend(self.unread.notices(&properties.list));
        let appender = given(logging::VARIABLE).filter(|(_, value)| !matches!(value.as_str(), "" | "INFO,CONSOLE"));
        properties.notices.extend(logging::notices(
            folder,
            &properties.list,
            appender.map(|(place, _)| place),
        ));
        properties
    }
}

/// Both images set this variable.
pub const IN_IMAGE: &str = "ZEBU_IN_IMAGE";

/// Returns whether the value of a variable means yes.
#[must_use]
pub fn is_on(value: &str) -> bool {
    matches!(&*value.trim().to_ascii_lowercase(), "1" | "yes" | "true")
}

/// Returns the file from which a JVM reads further options, if `word` names one.
fn option_file(word: &str) -> Option<&str> {
    word.strip_prefix('@')
        .or_else(|| word.strip_prefix("-XX:VMOptionsFile="))
}

impl Properties {
    /// Records the script lines that could not be evaluated.
    fn add_doubts(&mut self, certain: &Variables<'_>, possible: &Variables<'_>) {
        let odd_spaces = certain.odd_spaces.iter();
        self.notices
            .extend(odd_spaces.map(|place| Notice::new(place, NoticeKind::OddSpace)));
        for doubt in &certain.doubts {
            self.notices.extend(
                doubt
                    .why
                    .map(|why| Notice::new(&doubt.place, NoticeKind::NeedsShell { why })),
            );
        }
        for doubt in possible.doubts.iter().filter(|doubt| doubt.why.is_none()) {
            let place = doubt.place.clone();
            self.unevaluated.push(Unevaluated { place, key: None });
        }
    }

    /// Replaces each `@FILE` with the options in that file.
    fn with_option_files(&mut self, words: Vec<String>) -> Vec<String> {
        let mut options = Vec::new();
        for word in words {
            let file = option_file(&word).filter(|file| !file.contains(UNKNOWN));
            match file.map(|file| read_lines(Path::new(file))) {
                None => options.push(word),
                Some(Ok(text)) => {
                    for line in text.lines() {
                        options.extend(
                            split_quoted(line)
                                .0
                                .into_iter()
                                .take_while(|word| !word.starts_with('#')),
                        );
                    }
                }
                Some(Err(error)) => self.errors.push(error),
            }
        }
        options
    }

    /// Adds all system properties in a list of JVM options.
    fn add_options(&mut self, place: &Place, words: Vec<String>) {
        let mut options = Vec::new();
        // Whether the current word may be a fragment of a quoted value that was split at spaces. Such words are omitted
        // from notices, because the value may be a password.
        let mut is_in_quotes = false;
        let mut words = words.into_iter();
        while let Some(word) = words.next() {
            let is_unknown = word.contains(UNKNOWN);
            let quotes = word.matches(['"', '\'']).count();
            let is_secret = is_in_quotes || quotes > 0 || !word.starts_with(['-', UNKNOWN]);
            is_in_quotes ^= quotes % 2 == 1;
            match word.strip_prefix("-D") {
                // Skip this option and add a notice, because it contains something that only a shell can evaluate, such
                // as `$(command)`. Guessing would be unsafe: the expression might expand to nothing, or to several more
                // options.
                _ if is_unknown && (word.starts_with("-D") || word.starts_with(UNKNOWN)) => {
                    let option = word.replace(UNKNOWN, "...");
                    let option = option
                        .split_once('=')
                        .map_or(option.as_str(), |(name, _)| name)
                        .to_owned();
                    self.notices
                        .push(Notice::new(place, NoticeKind::UnknownOption { option }));
                }
                Some(name_and_value) if text::check(name_and_value).is_err() => self.errors.push(ConfigError::Value {
                    place: place.clone(),
                    key: name_and_value.split('=').next().unwrap_or_default().to_owned(),
                    value: "...".to_owned(),
                    allowed: "text in UTF-8".to_owned(),
                }),
                Some(name_and_value) if !name_and_value.is_empty() => {
                    self.list.push(property(place.clone(), name_and_value));
                }
                Some(_) | None if is_secret => options.push("...".to_owned()),
                Some(_) | None => {
                    let argument = OPTIONS_WITH_ARGUMENT.contains(&word.as_str()).then(|| words.next());
                    options.push(word.replace(UNKNOWN, "..."));
                    options.extend(argument.flatten());
                }
            }
        }
        if !options.is_empty() {
            self.notices
                .push(Notice::new(place, NoticeKind::JvmOptions { options }));
        }
    }
}

fn property(place: Place, define: &str) -> Property {
    let (name, value) = name_and_value(define);
    Property { place, name, value }
}

fn name_and_value(define: &str) -> (String, String) {
    let (name, value) = define.split_once('=').unwrap_or((define, ""));
    (name.trim().to_owned(), value.trim().to_owned())
}

/// Splits an environment variable's value into JVM options. The returned flag is `false` if there is an unclosed quote.
fn split(variable: &str, options: &str) -> (Vec<String>, bool) {
    if READ_BY_JVM.contains(&variable) {
        return split_quoted(options);
    }
    let words = options.split([' ', '\t', '\n']).filter(|word| !word.is_empty());
    (words.map(str::to_owned).collect(), true)
}

/// Splits a string into words, as a JVM does. The returned flag is `false` if there is an unclosed quote.
fn split_quoted(text: &str) -> (Vec<String>, bool) {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    for c in text.chars() {
        match (c, quote) {
            ('\'' | '"', None) => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (_, Some(open)) if c == open => quote = None,
            (_, None) if c.is_whitespace() => words.extend(word.take()),
            (_, _) => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    (words, quote.is_none())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn check(text: &str, expected: &[&str]) {
        assert_eq!(split_quoted(text).0, expected, "{text}");
    }

    #[test]
    fn words_are_split_as_by_a_jvm() {
        check("", &[]);
        check("  -Xmx1g\t-Da=b \n", &["-Xmx1g", "-Da=b"]);
        check("-Da='b c' -Dd=\"e f\"", &["-Da=b c", "-Dd=e f"]);
        check("-Da=b\\ c -Da='b\\c'", &["-Da=b\\", "c", "-Da=b\\c"]);
        check("\"a\\\\c'd\"", &["a\\\\c'd"]);
        check("-Da='' ''", &["-Da=", ""]);
        check("a\"b\"'c'd", &["abcd"]);
        assert_eq!(split_quoted("-Da='b c"), (vec!["-Da=b c".to_owned()], false));
    }

    #[test]
    fn properties_are_read_from_variables_and_other_options_are_reported() {
        let properties = SystemProperties::from_environment(|name| match name {
            "SERVER_JVMFLAGS" => Some("-Xmx1000m -Dzookeeper.snapCount=7 -cp a:b -Dempty -D".to_owned()),
            "JVMFLAGS" => Some("-Dzookeeper.snapCount=8".to_owned()),
            _ => None,
        });
        let properties = properties.collect(None);
        let named: Vec<_> = properties
            .list
            .iter()
            .map(|p| (p.place.to_string(), p.name.as_str(), p.value.as_str()))
            .collect();
        assert_eq!(
            named,
            [
                ("SERVER_JVMFLAGS".to_owned(), "zookeeper.snapCount", "7"),
                ("SERVER_JVMFLAGS".to_owned(), "empty", ""),
                ("JVMFLAGS".to_owned(), "zookeeper.snapCount", "8"),
            ]
        );
        let notices: Vec<_> = properties.notices.iter().map(ToString::to_string).collect();
        assert_eq!(
            notices,
            ["SERVER_JVMFLAGS: JVM options have no effect: -Xmx1000m -cp a:b -D"]
        );
    }

    #[test]
    fn start_scripts_export_every_variable_that_the_server_reads() {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../bin/zebu-env.sh");
        let text = std::fs::read_to_string(script).unwrap();
        let exports = text.lines().filter_map(|line| line.strip_prefix("export "));
        let exported: Vec<_> = exports.flat_map(str::split_whitespace).collect();
        for name in VARIABLES
            .into_iter()
            .chain([NO_AUTOCREATE, OTLP_ENDPOINT, logging::VARIABLE])
        {
            assert!(exported.contains(&name), "{name}");
        }
        assert!(exported.contains(&&*format!("{SOURCED}=1")));
    }

    #[test]
    fn options_of_other_programs_are_split_like_those_of_servers() {
        let defined = |variable| SystemProperties::defined_in(variable, "-Da='b c' -Xmx1g -D -De");
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        for variable in READ_BY_JVM {
            assert_eq!(defined(variable), [pair("a", "b c"), pair("e", "")], "{variable}");
        }
        assert_eq!(defined("CLIENT_JVMFLAGS"), [pair("a", "'b"), pair("e", "")]);
    }

    #[test]
    fn kafkas_variables_are_read_in_the_order_of_its_command_line() {
        let read = |unset: &str| {
            let is_set =
                |name: &str| name != unset && ["KAFKA_", "EXTRA_", "JAVA_DEBUG"].iter().any(|it| name.starts_with(it));
            let properties = SystemProperties::from_environment(|name| is_set(name).then(|| format!("-Da={name}")));
            Vec::from_iter(properties.collect(None).list.into_iter().map(|it| it.value)).join(" ")
        };
        let first = "KAFKA_HEAP_OPTS KAFKA_JVM_PERFORMANCE_OPTS KAFKA_GC_LOG_OPTS KAFKA_JMX_OPTS KAFKA_LOG4J_OPTS";
        assert_eq!(read(""), format!("{first} JAVA_DEBUG_OPTS KAFKA_OPTS EXTRA_ARGS"));
        assert_eq!(read(KAFKA_DEBUG), format!("{first} KAFKA_OPTS EXTRA_ARGS"));
    }

    #[test]
    fn unclosed_quote_is_reported() {
        let properties =
            SystemProperties::from_environment(|name| (name == "JDK_JAVA_OPTIONS").then(|| "-Da='b".to_owned()));
        let properties = properties.collect(None);
        let notices: Vec<_> = properties.notices.iter().map(ToString::to_string).collect();
        assert_eq!(
            notices,
            ["JDK_JAVA_OPTIONS: a quote is not closed; the value was read up to its end"]
        );
    }

    #[test]
    fn quotes_and_backslashes_in_the_variables_of_scripts_are_part_of_the_value() {
        for name in ["KAFKA_OPTS", "JAVA_OPTS", "SERVER_JVMFLAGS", "JVMFLAGS"] {
            let flags = "-Da=it's\\x\"\t-Db='two -secret words' -Xmx1g -cp a:b\n-Dc=\\\\";
            let properties = SystemProperties::from_environment(|given| (given == name).then(|| flags.to_owned()));
            let properties = properties.collect(None);
            let values: Vec<_> = properties.list.iter().map(|property| property.value.as_str()).collect();
            assert_eq!(values, ["it's\\x\"", "'two", "\\\\"], "{name}");
            let notices: Vec<_> = properties.notices.iter().map(ToString::to_string).collect();
            assert_eq!(
                notices,
                [format!("{name}: JVM options have no effect: ... ... -Xmx1g -cp a:b")]
            );
        }
    }

    proptest! {
        #![proptest_config(zebu_seeds::cases(1000))]

        #[test]
        fn arbitrary_variables_never_cause_a_panic(text in any::<String>()) {
            let _ = SystemProperties::from_environment(|_| Some(text.clone())).collect(None);
        }

        #[test]
        fn quoted_words_are_unchanged(words in prop::collection::vec("[^']{0,8}", 0..5)) {
            let text: Vec<_> = words.iter().map(|word| format!("'{word}'")).collect();
            prop_assert_eq!(split_quoted(&text.join(" ")), (words, true));
        }
    }
}
