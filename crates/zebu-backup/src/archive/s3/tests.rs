//! The client against a store that gives scripted answers.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::thread::{self, JoinHandle};

use super::*;

const KEYS: [(&str, &str); 2] = [
    ("AWS_ACCESS_KEY_ID", "hidden-key"),
    ("AWS_SECRET_ACCESS_KEY", "hidden-secret"),
];

fn variables(pairs: &[(&str, &str)]) -> Variables {
    pairs.iter().map(|(name, value)| (name.into(), value.into())).collect()
}

/// Starts a store that gives these answers in turn, and returns the heads of the requests. Status 0 hangs up.
fn store(answers: &[(u16, &str)]) -> (Client, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let answers: Vec<_> = answers
        .iter()
        .map(|(status, body)| (*status, body.to_string()))
        .collect();
    let serve = move |(status, body): (u16, String)| {
        let mut socket = BufReader::new(listener.accept().unwrap().0);
        let mut head = String::new();
        while socket.read_line(&mut head).unwrap() > 2 {}
        let len = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        socket
            .read_exact(&mut vec![0; len.map_or(0, |len| len.parse().unwrap())])
            .unwrap();
        if status > 0 {
            let fields = format!(
                "connection: close\r\netag: now\r\nlocation: /elsewhere\r\ncontent-length: {}",
                body.len()
            );
            socket
                .get_mut()
                .write_all(format!("HTTP/1.1 {status} -\r\n{fields}\r\n\r\n{body}").as_bytes())
                .unwrap();
        }
        head
    };
    let client = Client::new(
        "bucket",
        "p/",
        variables(&[KEYS[0], KEYS[1], ("AWS_ENDPOINT_URL", &url)]),
    );
    (
        client.unwrap(),
        thread::spawn(|| answers.into_iter().map(serve).collect()),
    )
}

fn xml(name: &str, content: &str) -> String {
    format!(r#"<{name} xmlns="http://s3.amazonaws.com/doc/2006-03-01/">{content}</{name}>"#)
}

fn page(key: &str, next: Option<&str>) -> String {
    let more = next
        .map(|next| format!("<IsTruncated>true</IsTruncated><NextContinuationToken>{next}</NextContinuationToken>"));
    xml(
        "ListBucketResult",
        &format!(
            "<Contents><Key>{key}</Key><Size>1</Size></Contents>{}",
            more.unwrap_or_default()
        ),
    )
}

#[test]
fn list_follows_pages_through_failures_and_repetitions() {
    let first = page("p/a/1", Some("two"));
    let (client, heads) = store(&[
        (200, &first),
        (503, ""),
        (200, &first),
        (200, &page("p/b/2", Some("three"))),
        (0, ""),
        (200, &page("p/a/3", None)),
    ]);
    let keys: Vec<_> = client.list("a").unwrap().into_iter().map(|entry| entry.key).collect();
    assert_eq!(keys, ["a/1", "a/3"]);
    assert!(heads.join().unwrap()[5].contains("continuation-token=three"));
}

#[test]
fn refusals_and_redirects_are_final_and_quote_no_credentials() {
    for (status, code, remedy) in [
        (403, "InvalidAccessKeyId", "credentials"),
        (307, "Moved", "AWS_REGION"),
        (404, "NoSuchBucket", "create"),
        (507, "Full", "--keep"),
    ] {
        let (client, _) = store(&[(
            status,
            &format!("<Error><Code>{code}</Code><Message>hidden-key</Message></Error>"),
        )]);
        let error = client.read("k").err().unwrap().to_string();
        assert!(
            error.contains(code) && error.contains(remedy) && !error.contains("hidden"),
            "{error}"
        );
    }
}

#[test]
fn replace_tells_a_lost_answer_from_another_writer_and_from_missing_support() {
    let check = |answers: &[(u16, &str)]| {
        let (client, heads) = store(answers);
        let is_written = client
            .replace("k", b"own", &mut Version::Absent, &|found| found == b"own")
            .unwrap();
        is_written.then(|| heads.join().unwrap().pop().unwrap())
    };
    assert!(
        check(&[(0, ""), (412, ""), (200, "own"), (200, "")])
            .unwrap()
            .contains("if-match: now")
    );
    assert_eq!(check(&[(412, ""), (200, "other")]), None);
    assert!(!check(&[(501, ""), (404, ""), (200, "")]).unwrap().contains("-match"));
}

#[test]
fn large_file_is_uploaded_in_chunks_and_an_error_with_status_200_is_no_success() {
    let begun = xml("InitiateMultipartUploadResult", "<UploadId>u</UploadId>");
    let (client, heads) = store(&[
        (200, &begun),
        (200, ""),
        (500, ""),
        (200, ""),
        (200, "<Error><Code>InternalError</Code></Error>"),
        (403, ""),
        (204, ""),
    ]);
    assert!(
        client
            .write_pieces("k", &mut [vec![0; 7], vec![0; CHUNK_BYTES]].into_iter())
            .is_err()
    );
    let heads = heads.join().unwrap();
    assert!(heads[3].contains("partNumber=2") && heads[3].contains("content-length: 7\r"));
    assert!(heads[6].starts_with("DELETE"));
}

#[test]
fn variables_win_over_a_profile_as_an_editor_saved_it() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = "\u{feff}[profile b] # ours\r\naws_access_key_id = k ; old\r\nAWS_SECRET_ACCESS_KEY=\"s=\"\r\nregion=eu-west-1\r\n[default]\r\nregion=x\r\n";
    std::fs::write(&file, text).unwrap();
    let mut set = variables(&[("AWS_CONFIG_FILE", file.path().to_str().unwrap()), ("AWS_PROFILE", "b")]);
    let settings = Settings::read(&set).unwrap();
    assert_eq!(settings.credentials().unwrap(), Credentials::new("k", "s="));
    assert_eq!(
        settings.bucket("b").unwrap().base_url().as_str(),
        "https://b.s3.eu-west-1.amazonaws.com/"
    );
    set.extend(variables(&KEYS[..1]));
    assert!(Settings::read(&set).unwrap().credentials().is_err());
    set.extend(variables(&KEYS));
    assert_eq!(Settings::read(&set).unwrap().credentials().unwrap().key(), "hidden-key");
}
