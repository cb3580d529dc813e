//! Asks STS, the agent of a container or the metadata service of an instance for credentials.

use std::path::Path;

use http::Request;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use object_store::aws::{AwsAuthorizer, AwsCredential};
use serde::Deserialize;
use url::Url;

use super::source::Role;
use super::{Grant, Issued, secrets, unusable};
use crate::archive::s3::connection::{Connection, document};
use crate::archive::s3::failure::Failure;
use crate::archive::s3::settings::Settings;

pub(super) fn web_identity(settings: &Settings<'_>, role: &Role, token_file: &Path) -> Result<Issued, Failure> {
    let token = read_token(token_file)?;
    let form = form("AssumeRoleWithWebIdentity", role, ("WebIdentityToken", Some(&token)));
    ask_sts(settings, &form, None, &[&token])
}

pub(super) fn assume_role(settings: &Settings<'_>, role: &Role, keys: &AwsCredential) -> Result<Issued, Failure> {
    let form = form("AssumeRole", role, ("ExternalId", role.external_id.as_deref()));
    ask_sts(settings, &form, Some(keys), &secrets(keys))
}

fn form(action: &str, role: &Role, proof: (&str, Option<&str>)) -> String {
    let fields = [
        ("Action", Some(action)),
        ("Version", Some("2011-06-15")),
        ("RoleArn", Some(&role.arn)),
        ("RoleSessionName", Some(&role.session_name)),
        ("DurationSeconds", role.duration_seconds.as_deref()),
        proof,
    ];
    let fields = fields.into_iter().filter_map(|(name, value)| Some((name, value?)));
    url::form_urlencoded::Serializer::new(String::new())
        .extend_pairs(fields)
        .finish()
}

/// The form is the body, because proxies log URLs.
fn ask_sts(
    settings: &Settings<'_>,
    form: &str,
    keys: Option<&AwsCredential>,
    secrets: &[&str],
) -> Result<Issued, Failure> {
    #[derive(Deserialize)]
    struct Answer {
        #[serde(rename = "AssumeRoleResult", alias = "AssumeRoleWithWebIdentityResult")]
        result: Outcome,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Outcome {
        credentials: Grant,
    }
    let url = settings.sts_url()?;
    let request = Request::post(url.as_str()).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    let mut request = request.body(form.to_owned().into()).map_err(unusable)?;
    if let Some(keys) = keys {
        let authorizer = AwsAuthorizer::new(keys, "sts", settings.region()?);
        authorizer.try_authorize(&mut request, None).map_err(unusable)?;
    }
    let connection = Connection::new(settings, &url)?;
    let text = match ask(&connection, request.map(|_| form.as_bytes()), secrets) {
        Err(Failure::Broken(why)) => Err(Failure::Broken(format!("{connection}: {why}"))),
        text => text,
    }?;
    let answer = quick_xml::de::from_str::<Answer>(&text).ok();
    Grant::issued(answer.map(|answer| answer.result.credentials))
}

pub(super) fn container(settings: &Settings<'_>, url: &Url) -> Result<Issued, Failure> {
    let token = match settings.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
        Some(file) => Some(read_token(&settings.path(file))?),
        None => settings
            .variable("AWS_CONTAINER_AUTHORIZATION_TOKEN")
            .map(str::to_owned),
    };
    let mut request = Request::get(url.as_str());
    if let Some(token) = &token {
        request = request.header(AUTHORIZATION, token);
    }
    let connection = match url.scheme() {
        "https" => Connection::new(settings, url),
        _ => Connection::direct(settings, url),
    }?;
    let request = request.body(&[][..]).map_err(unusable)?;
    Grant::from_json(&ask(&connection, request, token.as_deref().as_slice())?)
}

/// Uses version 2 of the metadata service, which wants a token for each session.
pub(super) fn instance(settings: &Settings<'_>, url: &Url) -> Result<Issued, Failure> {
    let connection = Connection::direct(settings, url)?;
    let root = url.as_str().trim_end_matches('/');
    let request = Request::put(format!("{root}/latest/api/token")).header("x-aws-ec2-metadata-token-ttl-seconds", 300);
    let token = ask(&connection, request.body(&[][..]).map_err(unusable)?, &[])?;
    let get = |role: &str| {
        let request = Request::get(format!("{root}/latest/meta-data/iam/security-credentials/{role}"));
        let request = request.header("x-aws-ec2-metadata-token", &token).body(&[][..]);
        ask(&connection, request.map_err(unusable)?, &[&token])
    };
    let roles = match get("") {
        Err(failure) if failure.answer().0 == 404 => Ok(String::new()),
        roles => roles,
    }?;
    let role = roles.lines().next();
    Grant::from_json(&get(
        role.ok_or_else(|| Failure::Settings("the instance has no role".to_owned()))?
    )?)
}

fn ask(connection: &Connection, request: Request<&[u8]>, secrets: &[&str]) -> Result<String, Failure> {
    document(connection.send(request, secrets)?.body_mut())
}

/// Reads a token anew for each request, because its issuer replaces the file.
fn read_token(path: &Path) -> Result<String, Failure> {
    let why = match std::fs::read(path).and_then(|bytes| zebu_proto::text::value(&bytes).map_err(std::io::Error::other))
    {
        Ok(text) if !text.trim().is_empty() => return Ok(text.trim().to_owned()),
        Ok(_) => "the file is empty".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Failure::Settings(format!(
        "cannot read the token in {}: {why}",
        path.display()
    )))
}
