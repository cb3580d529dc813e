//! Sources of credentials, and their renewal.

use jiff::Timestamp;

use super::server::{Answer, Server};
use super::*;
use crate::archive::s3::credentials::{Source, choose};

const EXPIRY: &str = "2100-01-01T01:00:00Z";
const INSTANCE_ROLE: StoreOptions = StoreOptions {
    uses_instance_role: true,
    kms_key: None,
};

fn json(key: &str, token_name: &str, expiry: &str) -> String {
    format!(
        r#"{{"Version": 1, "AccessKeyId": "{key}", "SecretAccessKey": "hidden-secret", "{token_name}": "hidden-token", "Expiration": "{expiry}"}}"#
    )
}

fn granted(key: &str) -> Answer {
    Answer::ok(&json(key, "Token", EXPIRY))
}

fn of_sts(action: &str, key: &str) -> Answer {
    Answer::ok(&format!(
        "<{action}Response xmlns='https://sts.amazonaws.com/doc/2011-06-15/'><{action}Result><Credentials><AccessKeyId>{key}</AccessKeyId>\
         <SecretAccessKey>s</SecretAccessKey><SessionToken>\n t </SessionToken><Expiration>{EXPIRY}</Expiration></Credentials>\
         </{action}Result></{action}Response>"
    ))
}

fn credentials(variables: Variables) -> Credentials {
    Credentials::new(variables, StoreOptions::default()).unwrap()
}

/// Returns the key at a time of the day on which `EXPIRY` lies.
fn key_at(credentials: &Credentials, time: &str) -> Result<String, Failure> {
    let now: Timestamp = format!("2100-01-01T{time}Z").parse().unwrap();
    Ok(credentials.at(now)?.key_id.clone())
}

/// Names the source that would be asked, without asking it.
fn source(config: &str, pairs: &[(&str, &str)], options: &StoreOptions) -> Result<String, Failure> {
    let home = Home::new(config);
    Ok(choose(&Settings::read(&home.variables(pairs))?, options)?.to_string())
}

#[test]
fn first_source_that_is_named_is_used() {
    let web = [("AWS_WEB_IDENTITY_TOKEN_FILE", "token"), ("AWS_ROLE_ARN", "arn:web")];
    let container = ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "@elsewhere/v2");
    let all = [web[0], web[1], container];
    let process = "[default]\ncredential_process = get hidden\n";
    let keys = format!("{process}aws_access_key_id = k\naws_secret_access_key = s\n");
    let role = format!("{keys}role_arn = arn:own\nsource_profile = default\n");
    for (config, pairs, expected) in [
        (&*role, &KEYS[..], "the keys in the settings"),
        (&role, &all, "STS for arn:own"),
        (&keys, &all, "the keys in the settings"),
        (process, &all, "STS for the web identity of arn:web"),
        (process, &[container], "the credential_process \"get\""),
        ("", &[container], "the container's agent at 169.254.170.2"),
    ] {
        assert_eq!(source(config, pairs, &INSTANCE_ROLE).unwrap(), expected);
    }
}

#[test]
fn source_that_cannot_be_followed_is_refused() {
    let role = "[default]\nrole_arn = arn:a\n";
    let full = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
    for (config, pairs, expected) in [
        ("", &[("AWS_PROFILE", "typo")][..], "\"typo\""),
        ("", &[("AWS_WEB_IDENTITY_TOKEN_FILE", "token")], "AWS_ROLE_ARN"),
        ("", &[(full, "http://agent.invalid/hidden")], full),
        ("[default]\nsso_session = a", &[], "export-credentials"),
        ("[default]\ncredential_process = get 'hidden", &[], "quote"),
        (role, &[], "source_profile"),
        (&format!("{role}source_profile = default"), &[], "circle"),
        (&format!("{role}source_profile = b\nmfa_serial = 1"), &[], "mfa_serial"),
    ] {
        assert_has(&message(source(config, pairs, &INSTANCE_ROLE)), expected);
    }
}

#[test]
fn metadata_service_is_asked_only_with_the_option() {
    let service = Server::scripted([Answer::ok("session"), Answer::ok("backup\n"), granted("instance")]);
    let endpoint = ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &*service.url);
    for config in [
        "",
        "[default]\nrole_arn = arn:a\ncredential_source = Ec2InstanceMetadata",
    ] {
        let refused = Client::new(
            "b",
            "",
            &StoreOptions::default(),
            &Home::new(config).variables(&[endpoint]),
        );
        assert_has(&message(refused), "--s3-instance-role");
    }
    let disabled = [endpoint, ("AWS_EC2_METADATA_DISABLED", "true")];
    assert_has(&message(source("", &disabled, &INSTANCE_ROLE)), "forbids");
    assert!(service.requests().is_empty());

    let allowed = Credentials::new(variables(&[endpoint]), INSTANCE_ROLE).unwrap();
    assert_eq!(key_at(&allowed, "00:00:00").unwrap(), "instance");
    let requests = service.requests();
    assert_eq!(requests[0].line(), "PUT /latest/api/token");
    assert_eq!(
        requests[2].line(),
        "GET /latest/meta-data/iam/security-credentials/backup"
    );
    assert_eq!(requests[2].header("x-aws-ec2-metadata-token"), Some("session"));
}

#[test]
fn keys_are_renewed_before_they_expire_and_kept_while_that_fails() {
    let down = || Answer::new(503, &[], "busy, hidden-2");
    let later = Answer::ok(&json("second", "Token", "2100-01-01T03:00:00+01:00"));
    let agent = Server::scripted([granted("first"), down(), later, down()]);
    let home = Home::new("");
    home.write("token", "hidden-1\r\n");
    let credentials = credentials(home.variables(&[
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &format!("{}/v1?id=1", agent.url)),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "~/token"),
    ]));
    for (time, key, requests) in [
        ("00:00:00", "first", 1),
        ("00:55:59", "first", 1),
        ("00:56:00", "first", 2),
        ("00:56:09", "first", 2),
        ("00:56:10", "second", 3),
        ("01:55:59", "second", 3),
    ] {
        assert_eq!(key_at(&credentials, time).unwrap(), key);
        assert_eq!(agent.requests().len(), requests, "{time}");
        home.write("token", "hidden-2");
    }
    let expired = key_at(&credentials, "02:00:00");
    assert!(expired.as_ref().is_err_and(Failure::is_transient));
    assert_has(&message(expired), "503 (busy, ***)");
    let requests = agent.requests();
    assert_eq!(requests[0].line(), "GET /v1?id=1");
    assert_eq!(requests[0].header("authorization"), Some("hidden-1"));
    assert_eq!(requests[1].header("authorization"), Some("hidden-2"));
}

#[test]
fn keys_that_the_store_refuses_are_renewed_once() {
    let agent = Server::scripted(["first", "second", "third"].map(granted));
    let expired = || Answer::error(400, "ExpiredToken");
    let store = Server::scripted([expired(), Answer::ok("data"), expired(), expired()]);
    let variables = variables(&[
        ("AWS_ENDPOINT_URL", &store.url),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &agent.url),
    ]);
    let client = Client::new("b", "", &StoreOptions::default(), &variables).unwrap();
    assert_eq!(client.read("k").unwrap().unwrap().bytes, b"data");
    assert_has(&message(client.read("k")), "ExpiredToken");
    let request = &store.requests()[1];
    assert_has(request.header("authorization").unwrap(), "Credential=second/");
    assert_eq!(request.header("x-amz-security-token"), Some("hidden-token"));
}

#[test]
fn replaced_file_gives_the_next_request_its_keys() {
    let home = Home::new("[default]\naws_session_token = stale");
    let write = |key| {
        home.write(
            ".aws/credentials",
            format!("[default]\naws_access_key_id={key}\naws_secret_access_key=s"),
        )
    };
    write("first");
    let credentials = credentials(home.variables(&[]));
    assert_eq!(credentials.current().unwrap().token, None);
    write("second");
    assert_eq!(credentials.current().unwrap().key_id, "second");
}

#[test]
fn web_identity_is_exchanged_for_a_role_and_that_for_another() {
    let refusal = "<ErrorResponse><Error><Code>InvalidIdentityToken</Code><Message>hidden.jwt is old</Message></Error></ErrorResponse>";
    let sts = Server::scripted([
        of_sts("AssumeRoleWithWebIdentity", "web"),
        of_sts("AssumeRole", "role"),
        Answer::new(400, &[], refusal),
    ]);
    let home = Home::new(&format!(
        "[default]\nrole_arn = arn:b\nsource_profile = web\nexternal_id = x\nservices = own\n\
         [profile web]\nrole_arn = arn:a\nweb_identity_token_file = ~/token\n[services own]\nsts =\n endpoint_url = {}",
        sts.url
    ));
    home.write("token", "hidden.jwt\n");
    let credentials = credentials(home.variables(&[]));
    assert_eq!(key_at(&credentials, "00:00:00").unwrap(), "role");
    assert_has(
        &message(key_at(&credentials, "01:00:00")),
        "InvalidIdentityToken (*** is old)",
    );
    let requests = sts.requests();
    assert_eq!(
        (requests[0].line(), requests[0].header("authorization")),
        ("POST /", None)
    );
    assert_eq!(
        requests[0].text(),
        "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=arn%3Aa&RoleSessionName=zebu&WebIdentityToken=hidden.jwt"
    );
    assert_has(requests[1].text(), "RoleArn=arn%3Ab&RoleSessionName=zebu&ExternalId=x");
    assert_has(requests[1].header("authorization").unwrap(), "Credential=web/");
    assert_eq!(requests[1].header("x-amz-security-token"), Some("t"));
}

#[test]
fn process_runs_again_only_near_the_expiry_and_its_output_is_never_shown() {
    let home = Home::new("");
    let script = home.0.path().join("get  keys #1");
    home.write(
        ".aws/config",
        format!(
            "[default]\ncredential_process = /bin/sh \"{}\" hidden # ours",
            script.display()
        ),
    );
    let prints = |text: &str| std::fs::write(&script, format!("echo '{text}'")).unwrap();
    let credentials = credentials(home.variables(&[]));
    prints(&json("first", "SessionToken", EXPIRY));
    assert_eq!(key_at(&credentials, "00:00:00").unwrap(), "first");
    prints(r#"{"Version": 1, "AccessKeyId": "lasting", "SecretAccessKey": "s", "SessionToken": null}"#);
    assert_eq!(key_at(&credentials, "00:50:00").unwrap(), "first");
    assert_eq!(key_at(&credentials, "00:59:00").unwrap(), "lasting");
    prints("");
    assert_eq!(key_at(&credentials, "23:00:00").unwrap(), "lasting");

    credentials.forget();
    for (output, expected) in [
        ("hidden", "not JSON"),
        (r#"{"Version": "hidden"}"#, "Version"),
        (r#"{"Version": 1, "AccessKeyId": "hidden"}"#, "SecretAccessKey"),
        (&json("k", "SessionToken", "hidden"), "Expiration"),
        (&json("k", "SessionToken", EXPIRY), "expired at"),
        ("hidden' >&2; exit '3", "exit status: 3"),
    ] {
        prints(output);
        assert_has(&message(key_at(&credentials, "02:00:00")), expected);
    }
}

#[test]
fn first_source_in_the_documented_order_is_used() {
    let rows = include_str!("../../../../testdata/credentials.txt").lines();
    for row in rows.filter(|row| !row.starts_with('#')) {
        let cells = Vec::from_iter(row.split('|').map(str::trim));
        let [config, shared, pairs, expected] = cells[..] else {
            panic!("{row}")
        };
        let file = |cell: &str| {
            cell.replace("KEYS=", "aws_secret_access_key=hidden;aws_access_key_id=")
                .replace(';', "\n")
        };
        let home = Home::new(&file(config));
        home.write(".aws/credentials", file(shared));
        let variables = home.variables(&Vec::from_iter(
            pairs.split(' ').filter_map(|pair| pair.split_once('=')),
        ));
        let source = choose(&Settings::read(&variables).unwrap(), &StoreOptions::default());
        assert_eq!(
            source.as_ref().map_or("refused".to_owned(), identity),
            expected,
            "{row}"
        );
    }
}

fn identity(source: &Source) -> String {
    let role = || source.to_string().rsplit(' ').next().unwrap().to_owned();
    match source {
        Source::Keys(keys) => keys
            .token
            .iter()
            .fold(keys.key_id.clone(), |id, token| id + "+" + token),
        Source::Process(_) => "program".to_owned(),
        Source::WebIdentity { .. } => role(),
        Source::Role { base, .. } => format!("{}<{}", role(), identity(base)),
        Source::Container { .. } | Source::Instance { .. } => "machine".to_owned(),
    }
}

#[test]
fn role_or_program_that_is_passed_over_gets_a_warning() {
    let keys = "aws_access_key_id=a\naws_secret_access_key=hidden";
    for (profile, pairs, ignored) in [
        (keys.to_owned(), &[][..], None),
        (format!("{keys}\nrole_arn=r\nsource_profile=default"), &[], None),
        (format!("{keys}\nrole_arn=r"), &[], Some("role_arn")),
        (
            format!("{keys}\ncredential_process=get"),
            &[],
            Some("credential_process"),
        ),
        (
            keys.to_owned(),
            &[("AWS_WEB_IDENTITY_TOKEN_FILE", "t")],
            Some("AWS_WEB_IDENTITY_TOKEN_FILE"),
        ),
        (
            "role_arn=r\nweb_identity_token_file=t".to_owned(),
            &[("AWS_ROLE_ARN", "pod")],
            Some("AWS_ROLE_ARN"),
        ),
    ] {
        let home = Home::new(&format!("[default]\n{profile}"));
        let warning = warning(&StoreOptions::default(), &home.variables(pairs));
        let named = warning
            .as_deref()
            .and_then(|text| text.split("ignores ").nth(1)?.split(';').next());
        assert_eq!(named, ignored, "{profile}");
    }
}
