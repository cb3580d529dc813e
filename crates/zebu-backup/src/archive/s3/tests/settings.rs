//! Variables and files. Nothing here makes a connection.

use super::*;

fn url(config: &str, pairs: &[(&str, &str)]) -> Result<String, Failure> {
    let home = Home::new(config);
    Ok(Settings::read(&home.variables(pairs))?.bucket_url("b")?.into())
}

#[test]
fn variables_win_over_a_profile_as_an_editor_saved_it() {
    let text = "\u{feff}[profile \"b\"] # ours\r\n aws_session_token =\r\n  aws_access_key_id = k ; old\r\n AWS_SECRET_ACCESS_KEY=\"s=#\"\r\n region: eu-west-1\r\n[default]\r\nregion=x\r\n";
    let utf16: Vec<_> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), &utf16] {
        let home = Home::new("");
        home.write("other", bytes);
        let mut set = home.variables(&[("AWS_CONFIG_FILE", "~/other"), ("AWS_PROFILE", "b")]);
        let url = Settings::read(&set).unwrap().bucket_url("b").unwrap();
        assert_eq!(url.as_str(), "https://b.s3.eu-west-1.amazonaws.com/");
        let keys = |set: &Variables| Credentials::new(set.clone(), StoreOptions::default())?.current();
        assert_eq!(
            (&*keys(&set).unwrap().key_id, &*keys(&set).unwrap().secret_key),
            ("k", "s=#")
        );
        set.extend(variables(&KEYS[..1]));
        assert_has(&message(keys(&set)), "both");
        set.extend(variables(&KEYS));
        assert_eq!(keys(&set).unwrap().key_id, "hidden-key");
    }
}

#[test]
fn endpoint_comes_from_variables_then_services_then_the_profile() {
    let profile = "[default]\nendpoint_url = http://profile\n";
    let services = "services = own\n[services own]\nsts =\n  endpoint_url = http://sts\ns3 = # ours\n\tendpoint_url = http://services:1/\n";
    let both = [profile, services].concat();
    let (any, s3) = (
        ("AWS_ENDPOINT_URL", "http://any"),
        ("AWS_ENDPOINT_URL_S3", "http://s3/below"),
    );
    let ignore = ("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "True");
    for (config, pairs, expected) in [
        (&*both, &[any, s3][..], "http://s3/below/b"),
        (&both, &[any], "http://any/b"),
        (&both, &[], "http://services:1/b"),
        (
            &both
                .replace(['\t', ' '], "")
                .replace("servicesown", "services own")
                .replace("#ours", ""),
            &[],
            "http://services:1/b",
        ),
        (&both.replace("s3 =", "dynamodb ="), &[], "http://profile/b"),
        (
            &format!("{profile}s3 =\n  endpoint_url = http://nested\n"),
            &[],
            "http://nested/b",
        ),
        (
            &format!("{profile}sts =\n  endpoint_url = http://nested\n"),
            &[],
            "http://profile/b",
        ),
        (&both, &[any, ignore], "https://b.s3.us-east-1.amazonaws.com/"),
    ] {
        assert_eq!(url(config, pairs).unwrap(), expected, "{config}");
    }
}

#[test]
fn mistake_about_the_endpoint_does_not_lead_to_amazon() {
    for (config, expected) in [
        (
            "[default]\nservices = own\n[services other]\ns3 =\n endpoint_url = http://a",
            "[services own]",
        ),
        (
            "[default]\nservices = own\n[services own]\nendpoint_url = http://a",
            "`s3 =`",
        ),
        ("[default]\nendpoint_url = store:9000", "like https://host:port"),
        (
            "[default]\nendpoint_url = https://user:hidden@store",
            "without a password",
        ),
        ("[default]\nregion = a.b/", "region"),
        (
            "[default]\nservices = own\n[services own]\ns3 =\n endpoint_ulr = http://a",
            "no endpoint_url",
        ),
        (
            "[default]\nservices = own\n[services own]\ns4 =\n endpoint_url = http://a",
            "no endpoint_url",
        ),
        ("[default]\nendpoint-url = http://a", "endpoint-url"),
        ("[default]\nservice = own", "\"service\""),
    ] {
        assert_has(&message(url(config, &[])), expected);
    }
    for name in ["AWS_PROFILE", "AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"] {
        assert_has(&message(url("", &[KEYS[0], KEYS[1], (name, "~/typo")])), "typo");
    }
}

#[test]
fn address_follows_style_and_region() {
    for (keys, expected) in [
        (
            "s3 =\n addressing_style = path\nregion = cn-north-1",
            "https://s3.cn-north-1.amazonaws.com.cn/b",
        ),
        (
            "addressing_style = virtual\nendpoint_url = https://store:9",
            "https://b.store:9/",
        ),
        (
            "addressing_style = virtual\nendpoint_url = http://[::1]:9",
            "http://[::1]:9/b",
        ),
        (
            "use_fips_endpoint = true\ns3 =\n use_dualstack_endpoint = true",
            "https://b.s3-fips.dualstack.us-east-1.amazonaws.com/",
        ),
    ] {
        assert_eq!(url(&format!("[default]\n{keys}"), &[]).unwrap(), expected);
    }
    let dotted = Settings::read(&variables(&[])).unwrap().bucket_url("a.b").unwrap();
    assert_eq!(dotted.as_str(), "https://s3.us-east-1.amazonaws.com/a.b");
}

fn proxy_host(url: &str, pairs: &[(&str, &str)]) -> Result<Option<String>, Failure> {
    let proxy = proxy::choose(&Settings::read(&variables(pairs))?, &url.parse().unwrap())?;
    Ok(proxy.map(|proxy| proxy.host().to_owned()))
}

#[test]
fn each_scheme_has_its_own_proxy() {
    let (http, https) = (("HTTP_PROXY", "plain:3128"), ("HTTPS_PROXY", "http://secure/"));
    for (url, pairs, expected) in [
        ("http://store", &[http, https][..], Some("plain")),
        ("https://store", &[http, https], Some("secure")),
        ("http://store", &[https, ("ALL_PROXY", "http://all")], None),
        ("https://store", &[http], None),
        ("http://store", &[http, ("http_proxy", "http://lower")], Some("lower")),
        ("http://store", &[http, ("http_proxy", "")], None),
        ("http://localhost:9000", &[http], None),
        ("http://[::1]", &[http], None),
    ] {
        assert_eq!(proxy_host(url, pairs).unwrap().as_deref(), expected, "{url} {pairs:?}");
    }
    for wrong in [
        "socks5://user:hidden@proxy",
        "http://user:hidden/x@proxy",
        "http://user:hidden#x@proxy",
        "a hidden",
    ] {
        assert_has(
            &message(proxy_host("http://store", &[("HTTP_PROXY", wrong)])),
            "HTTP_PROXY must be",
        );
    }
}

#[test]
fn no_proxy_knows_domains_ports_and_networks() {
    for (url, exempt, other) in [
        ("http://s3.corp.test:9000", "a, S3.corp.test:9000", "s3.corp.test:900"),
        ("http://s3.corp.test", "corp.test", "orp.test"),
        ("http://s3.corp.test", ".corp.test:80", "s3.corp"),
        ("http://corp.test", ".corp.test", ","),
        ("http://s3.corp.test", "*.corp.test", "*.other.test"),
        ("http://s3.corp.test", "*", ""),
        ("http://192.0.2.130:9000", "192.0.2.128/25", "192.0.2.0/25"),
        ("http://192.0.2.130:9000", "192.0.2.130:9000", "192.0.2.13"),
        ("http://[2001:db8::1]:9000", "[2001:db8::1]:9000", "2001:db8::1:9000"),
        ("http://[2001:db8::1]", "2001:DB8:0::1", "2001:db9::/32"),
    ] {
        let with = |list| proxy_host(url, &[("HTTP_PROXY", "proxy"), ("NO_PROXY", list)]).unwrap();
        assert_eq!(
            (with(exempt), with(other)),
            (None, Some("proxy".to_owned())),
            "{url}: {exempt} {other}"
        );
    }
}
