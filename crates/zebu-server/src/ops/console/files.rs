//! The console's static files, which are compiled into the binary.

use zebu_http::{HeaderValue, Response, StatusCode, header};

/// The console's content security policy. Browsers load scripts and styles only from this server, and refuse to insert
/// strings as markup. This prevents node data from running as a script, even if the console page has a bug.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
                      trusted-types 'none'";

const HTML: &str = "text/html; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const DRAWING: &str = "image/svg+xml";

/// One of the console's static files: its path, content type and contents.
macro_rules! file {
    ($name:literal, $kind:expr) => {
        (concat!("/", $name), $kind, include_str!(concat!("page/", $name)))
    };
}

const FILES: &[(&str, &str, &str)] = &[
    ("/", HTML, include_str!("page/index.html")),
    file!("style.css", STYLE),
    file!("icon.svg", DRAWING),
    file!("acl.js", SCRIPT),
    file!("activity.js", SCRIPT),
    file!("branch.js", SCRIPT),
    file!("chart.js", SCRIPT),
    file!("children.js", SCRIPT),
    file!("clients.js", SCRIPT),
    file!("compare.js", SCRIPT),
    file!("create.js", SCRIPT),
    file!("delete.js", SCRIPT),
    file!("dialogs.js", SCRIPT),
    file!("diff.js", SCRIPT),
    file!("dom.js", SCRIPT),
    file!("editor.js", SCRIPT),
    file!("encodings.js", SCRIPT),
    file!("folder.js", SCRIPT),
    file!("format.js", SCRIPT),
    file!("gzip.js", SCRIPT),
    file!("json.js", SCRIPT),
    file!("links.js", SCRIPT),
    file!("login.js", SCRIPT),
    file!("main.js", SCRIPT),
    file!("node.js", SCRIPT),
    file!("nodes.js", SCRIPT),
    file!("overview.js", SCRIPT),
    file!("preview.js", SCRIPT),
    file!("revive.js", SCRIPT),
    file!("search.js", SCRIPT),
    file!("server.js", SCRIPT),
    file!("session.js", SCRIPT),
    file!("subtree.js", SCRIPT),
    file!("syntax.js", SCRIPT),
    file!("textfield.js", SCRIPT),
    file!("transfer.js", SCRIPT),
    file!("tree.js", SCRIPT),
    file!("value.js", SCRIPT),
    file!("values.js", SCRIPT),
    file!("versions.js", SCRIPT),
    file!("zip.js", SCRIPT),
];

/// Serves one of the console's static files.
pub(super) fn answer(path: &str) -> Response {
    let Some((_, kind, text)) = FILES.iter().find(|(name, ..)| *name == path) else {
        return Response::text(StatusCode::NOT_FOUND, "text/plain", "The console has no such page.\n");
    };
    Response::text(StatusCode::OK, kind, *text)
        // Browsers must check for changed files on each visit. Otherwise, they could mix old and new files after a
        // server upgrade.
        .with(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"))
        .with(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY))
        .with(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"))
        .with(header::X_FRAME_OPTIONS, HeaderValue::from_static("DENY"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_of_the_page_is_served() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/src/ops/console/page");
        for file in std::fs::read_dir(folder).unwrap() {
            let name = file.unwrap().file_name().into_string().unwrap();
            let path = match name.as_str() {
                "index.html" => "/".to_owned(),
                name => format!("/{name}"),
            };
            assert_eq!(answer(&path).status, StatusCode::OK, "{name}");
        }
        assert_eq!(answer("/../mod.rs").status, StatusCode::NOT_FOUND);
    }

    #[test]
    fn scripts_never_turn_text_into_markup() {
        for (name, _, text) in FILES {
            for way in [
                "innerHTML",
                "outerHTML",
                "insertAdjacentHTML",
                "document.write",
                "eval(",
                "javascript:",
            ] {
                assert!(!text.contains(way), "{name}: {way}");
            }
            assert!(
                !text.contains("http://") || text.contains("http://www.w3.org/"),
                "{name}"
            );
        }
    }
}
