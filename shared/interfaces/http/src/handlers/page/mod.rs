//! The web UI at `/ui/`: its files and its security headers. `internal` and `changes` serve its data.
//!
//! Every path below `/ui/` that is not a file returns the page itself, which handles the path, so that
//! links to its views work. The page can only load its own scripts and styles, only connect to this
//! agent, and cannot be embedded in a frame.

pub mod changes;
mod consul_links;
pub mod internal;

use std::{borrow::Cow, collections::BTreeMap, sync::OnceLock};

use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode, header};
use lictor_config::http::Page;

use crate::{
    Context, Failure,
    answer::{Answer, StaticAnswer},
    route::Request,
};

/// The default path of the page.
pub const PATH: &str = "/ui/";
/// The base element in the page, to which its URLs are relative.
const BASE: &str = "<base href=\"/ui/\">";

const DISABLED: &str = "The web UI is disabled. Enable it with -ui or ui_config { enabled = true }.";

/// A path without an endpoint.
const NOWHERE: &str = "//";

/// What the page may load, and that it cannot be embedded (Content Security Policy Level 3).
const POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'self'; \
     form-action 'none'; frame-ancestors 'none'",
);
const HEADERS: [(HeaderName, HeaderValue); 4] = [
    (header::CONTENT_SECURITY_POLICY, POLICY),
    (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
    (header::REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
    // Another version of the program has different files with the same names.
    (header::CACHE_CONTROL, HeaderValue::from_static("no-cache")),
];

/// Converts a path for the table of endpoints, which always has the page at `/ui/`. If it is configured
/// elsewhere, requests for `/ui/` find nothing.
pub(crate) fn table_path<'a>(page: &Page, path: &'a str) -> Cow<'a, str> {
    if page.path == PATH {
        return path.into();
    }
    match path.strip_prefix(page.path.trim_end_matches('/')) {
        Some("") => PATH.trim_end_matches('/').into(),
        Some(rest) if rest.starts_with('/') => format!("{PATH}{}", &rest[1..]).into(),
        _ if path.starts_with(PATH) || path == PATH.trim_end_matches('/') => NOWHERE.into(),
        _ => path.into(),
    }
}

/// The page itself.
const INDEX: &str = "index.html";

/// `/`: redirects to the page, or explains that it is disabled.
pub(crate) async fn root(context: &Context, _: &Request) -> Result<Answer, Failure> {
    let page = &context.settings.page;
    if page.is_on && context.settings.page_files.is_empty() {
        return Ok(Answer::text("Lictor. The HTTP API is at /v1.\nThis program was built without the web UI.\n"));
    }
    if !page.is_on {
        return Ok(Answer::text(format!("Lictor. The HTTP API is at /v1.\n{DISABLED}\n")));
    }
    let path = HeaderValue::from_bytes(page.path.as_bytes()).map_err(|_| Failure::NoEndpoint)?;
    Ok(Answer::empty().with_status(StatusCode::MOVED_PERMANENTLY).with_header(header::LOCATION, path))
}

/// Returns a file or, for other paths, the page.
pub(crate) async fn file(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let page = &context.settings.page;
    if !page.is_on {
        // The status and the first words are Consul's.
        return Err(Failure::NotFound(format!("Invalid URL path: {DISABLED}")));
    }
    let files = answers(context.settings.page_files, &page.path);
    // Paths with an extension also return the page if there is no such file, because
    // a service's name may contain a dot.
    let name = request.parameter.as_str();
    if let Some(file) = files.get(name) {
        return file.try_clone();
    }
    let view = consul_links::translated(name, &request.query, |first| context.is_own_datacenter(first));
    match view.and_then(|view| HeaderValue::from_bytes(format!("{}{view}", page.path).as_bytes()).ok()) {
        Some(view) => Ok(Answer::empty().with_status(StatusCode::FOUND).with_header(header::LOCATION, view)),
        None => files.get(INDEX).ok_or(Failure::NoEndpoint)?.try_clone(),
    }
}

/// The responses for all files, compressed once. All listeners of an agent have the page at the same path.
fn answers(files: &[(&'static str, &'static str)], path: &str) -> &'static BTreeMap<&'static str, StaticAnswer> {
    static ANSWERS: OnceLock<BTreeMap<&str, StaticAnswer>> = OnceLock::new();
    ANSWERS.get_or_init(|| {
        let content = |name: &str, text: &'static str| match name {
            INDEX => text.replace(BASE, &format!("<base href=\"{path}\">")).into(),
            _ => Bytes::from(text),
        };
        files.iter().map(|(name, text)| (*name, StaticAnswer::new(answer(name, content(name, text))))).collect()
    })
}

fn answer(name: &str, content: Bytes) -> Answer {
    let kind = match name.rsplit_once('.').map_or("", |(_, ending)| ending) {
        "html" => "text/html; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "svg" => "image/svg+xml",
        _ => "application/octet-stream",
    };
    let answer = Answer::plain(content).with_header(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    HEADERS.into_iter().fold(answer, |answer, (name, value)| answer.with_header(name, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_has_the_base_that_is_replaced() {
        assert!(lictor_ui::FILES.iter().any(|(name, text)| *name == INDEX && text.contains(BASE)));
    }
}
