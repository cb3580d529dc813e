use super::*;

fn parse(text: &[u8]) -> Result<JaasFile, String> {
    let properties = |name: &str| (name == "host").then(|| "h1".to_owned());
    JaasFile::parse(Path::new("jaas.conf"), text, &properties).map_err(|error| error.to_string())
}

fn option(text: &[u8], name: &str) -> String {
    let file = parse(text).unwrap();
    let section = file.section("Server").expect("a section");
    section.first().option(name).expect("an option").reveal().to_owned()
}

fn value(written: &str) -> String {
    option(format!("Server {{ a.B required x={written}; }};").as_bytes(), "x")
}

const FILE: &str = r#"
/* Two
   sections */
Server {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    user_super="adminsecret" // the administrator
    user_bob="bob;s}ecret";
    com.sun.security.auth.module.Krb5LoginModule OPTIONAL useKeyTab=true keyTab="/etc/zk.keytab";
};
Client{a.B sufficient;};
"#;

#[test]
fn sections_entries_and_options_are_read() {
    let file = parse(FILE.as_bytes()).unwrap();
    let entries: Vec<_> = file.section("Server").unwrap().entries().collect();
    assert_eq!(entries.len(), 2);
    assert!(entries[0].is_digest());
    assert_eq!(entries[0].option("user_bob").unwrap().reveal(), "bob;s}ecret");
    assert_eq!(entries[0].place(), "jaas.conf, line 5");
    assert_eq!(entries[1].flag(), Flag::Optional);
    assert_eq!(entries[1].option("useKeyTab").unwrap().reveal(), "true");
    assert_eq!(file.section("Client").unwrap().first().options().count(), 0);
    assert!(file.section("server").is_none());
    let error = file.needed_section("QuorumServer").unwrap_err().to_string();
    assert_eq!(error, "jaas.conf: no section `QuorumServer`");
}

#[test]
fn files_are_read_as_editors_save_them() {
    let text = FILE.replace('\n', "\r\n").replace("bob;s}ecret", "grün€");
    let units = || text.encode_utf16();
    let little: Vec<u8> = units().flat_map(u16::to_le_bytes).collect();
    let big: Vec<u8> = units().flat_map(u16::to_be_bytes).collect();
    for bytes in [
        text.as_bytes().to_vec(),
        [b"\xef\xbb\xbf", text.as_bytes()].concat(),
        [b"\xff\xfe", &*little].concat(),
        [b"\xfe\xff", &*big].concat(),
    ] {
        assert_eq!(option(&bytes, "user_bob"), "grün€");
    }
    assert_eq!(option(b"// gr\xfcn\rServer { a.B required x=y; };", "x"), "y");
    for bytes in [&b"Server { a.B required x=\"\xfc\"; };"[..], &little, &big] {
        let error = parse(bytes).unwrap_err();
        assert!(error.contains("not UTF-8"), "{error}");
    }
}

#[test]
fn lines_may_be_indented_with_no_break_spaces() {
    let text = FILE.replace("    ", "\u{a0} \u{202f}").replace("bob;s", "\u{a0}s");
    assert_eq!(option(text.as_bytes(), "user_bob"), "\u{a0}s}ecret");
}

#[test]
fn values_are_unquoted_as_java_does() {
    assert_eq!(value(r#""a\"b\\c\101\x""#), r#"a"b\cAx"#);
    assert_eq!(value("\"no end\n"), "no end");
    assert_eq!(value("'single'"), "single");
    assert_eq!(value("true"), "true");
    assert_eq!(value("/etc/zk.keytab"), "/etc/zk.keytab");
    assert_eq!(value(r#""""#), "");
}

#[test]
fn properties_are_replaced() {
    assert_eq!(value(r#""zookeeper/${host}@HOME""#), "zookeeper/h1@HOME");
    assert_eq!(value(r#""a${/}b${{host}}${host""#), "a/b${{host}}${host");
    let error = parse(br#"Server { a.B required x="${missing}"; };"#).unwrap_err();
    assert!(error.contains("-Dmissing=…"), "{error}");
}

#[test]
fn errors_name_the_line() {
    let cases = [
        (
            "Server {\n a.B required\n x=\"1\"\n};\n",
            "jaas.conf, line 3: a semicolon is missing after the last option",
        ),
        (
            "Server {\n a.B required;\n}\n\n",
            "jaas.conf, line 3: a semicolon is missing after `}`",
        ),
        (
            "Server {\n a.B required\n x=\"secret;\n};\n",
            "jaas.conf, line 3: the quotation mark in line 3 is not closed",
        ),
        (
            "Server {\n a.B\n x=\"1\";\n};\n",
            "jaas.conf, line 3: the flag \"x\" is not one of required, requisite, sufficient, optional",
        ),
        (
            "Server\n a.B required; };",
            "jaas.conf, line 2: expected `{` after the name of a section, found another text",
        ),
        (
            "A { a.B required; };\nA { a.B required; };",
            "jaas.conf, line 2: a second section `A`",
        ),
        ("A {\n/* x", "jaas.conf, line 2: the comment is not closed"),
    ];
    for (text, expected) in cases {
        assert_eq!(parse(text.as_bytes()).unwrap_err(), expected);
    }
}

#[test]
fn passwords_are_not_printed() {
    let file = parse(FILE.as_bytes()).unwrap();
    assert!(!format!("{file:?}").contains("secret\""), "{file:?}");
    for option in ["user_shop", "password"] {
        let error = parse(format!(r#"Server {{ a.B required {option}="a${{secret}}"; }};"#).as_bytes()).unwrap_err();
        assert!(error.contains(option) && !error.contains("secret"), "{error}");
    }
}

#[test]
fn properties_are_replaced_in_the_path() {
    let locate = |value| JaasFile::locate(value, &|name| (name == "conf").then(|| "/etc/zk".to_owned()));
    assert_eq!(locate("=file:${conf}${/}jaas.conf"), Path::new("/etc/zk/jaas.conf"));
    assert_eq!(locate("${other}/jaas.conf"), Path::new("${other}/jaas.conf"));
}

/// A comparison of each user with all others would take minutes.
#[test]
fn very_many_users_are_read_and_the_last_password_wins() {
    let users = String::from_iter((0..200_000).map(|number| format!("user_{number}=old ")));
    let text = format!("Server {{ a.B required {users} user_7=new; }};");
    assert_eq!(option(text.as_bytes(), "user_7"), "new");
}
