//! Parses a watch in a configuration file (`watches`), with Consul's keys.
//!
//! Its program runs as the agent's user. Unlike the program of a check, it does not require `enable_script_checks`,
//! because watches come only from the agent's own files, never over HTTP or from the registry.

use lictor_registry::fields::{DefinitionError, Fields, Strictness};
use lictor_sys::children::shell;
use serde_json::Value;

use super::{
    handler::{Handler, Post},
    subject::{Subject, WatchParameters},
};

/// A watch of an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    pub subject: Subject,
    /// The action for each change.
    pub handler: Handler,
}

impl Definition {
    /// Parses a watch.
    ///
    /// # Errors
    /// Names the invalid key and the expected value.
    pub fn from_file(value: &Value) -> Result<Self, DefinitionError> {
        let mut fields = Fields::of(value, Strictness::File)?;
        let handler = handler(&mut fields)?;
        let subject =
            Subject::new(&parameters(&mut fields)?).map_err(|error| DefinitionError::invalid(error.to_string()))?;
        fields.finish()?;
        Ok(Self { subject, handler })
    }
}

fn parameters(fields: &mut Fields<'_>) -> Result<WatchParameters, DefinitionError> {
    let text = |fields: &mut Fields<'_>, name| {
        fields.text(name).map(|text| Some(text.to_string()).filter(|text| !text.is_empty()))
    };
    // A single tag need not be in a list.
    let tags = match fields.take("tag") {
        None => Vec::new(),
        Some((_, Value::String(tag))) => vec![tag.clone()],
        Some((_, Value::Array(tags))) if tags.iter().all(Value::is_string) => {
            tags.iter().filter_map(Value::as_str).map(String::from).collect()
        }
        Some((key, _)) => return Err(DefinitionError::invalid(format!("{key}: expected a tag or a list of tags"))),
    };

    Ok(WatchParameters {
        kind: text(fields, "type")?.unwrap_or_default(),
        service: text(fields, "service")?,
        tags,
        passing_only: fields.flag("passingonly")?,
        state: text(fields, "state")?,
        name: text(fields, "name")?,
        filter: text(fields, "filter")?,
        key: text(fields, "key")?,
        prefix: text(fields, "prefix")?,
        datacenter: text(fields, "datacenter")?,
        stale: fields.flag("stale")?,
        token: text(fields, "token")?,
    })
}

/// Parses exactly one of `args` (a program with arguments), `handler` (a shell command) and `http_handler_config`.
fn handler(fields: &mut Fields<'_>) -> Result<Handler, DefinitionError> {
    let kind = fields.text("handlertype")?;
    let args: Vec<String> = fields.texts("args")?.into_iter().map(String::from).collect();
    let line = fields.text("handler")?;
    let server = fields.fields("httphandlerconfig")?;

    let invalid = |message: &str| Err(DefinitionError::invalid(message));
    match (kind.as_str(), args.is_empty(), line.is_empty(), server) {
        ("" | "script", false, true, None) => Ok(Handler::Program(args)),
        ("" | "script", true, false, None) => Ok(Handler::Program(shell(line.into()))),
        ("" | "http", true, true, Some(server)) => post(server).map_err(|error| error.within("http_handler_config")),
        ("" | "script" | "http", true, true, None) => {
            invalid("Must define a watch handler (args, or handler_type \"http\" with an http_handler_config)")
        }
        ("" | "script" | "http", ..) => invalid(
            "Only one watch handler allowed (one of args, handler and http_handler_config, matching handler_type)",
        ),
        (other, ..) => invalid(&format!("handler_type: invalid value {other:?} (give \"script\" or \"http\")")),
    }
}

fn post(mut fields: Fields<'_>) -> Result<Handler, DefinitionError> {
    let invalid = DefinitionError::invalid;
    let mut post = Post::new(&fields.text("path")?).map_err(|problem| invalid(format!("path: {problem}")))?;
    let method = fields.text("method")?;
    if !method.is_empty() {
        post = post.with_method(&method).map_err(|problem| invalid(format!("method: {problem}")))?;
    }
    post = post.with_headers(&fields.map_of_texts("header")?).map_err(|error| invalid(error.to_string()))?;
    if let Some(timeout) = fields.optional_duration("timeout")?.filter(|timeout| !timeout.is_zero()) {
        post = post.with_timeout(timeout);
    }
    if fields.flag("tlsskipverify")? {
        post = post.without_tls_verification();
    }
    fields.finish()?;
    Ok(Handler::Server(Box::new(post)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn watches_of_files() {
        let program = |words: &[&str]| Handler::Program(words.iter().map(ToString::to_string).collect());
        for (value, path, handler) in [
            (
                json!({"type": "service", "service": "web", "passingonly": true, "tag": "a", "args": ["/bin/x", "-y"]}),
                "/v1/health/service/web?tag=a&passing=1",
                program(&["/bin/x", "-y"]),
            ),
            (
                json!({"Type": "checks", "state": "critical", "token": "t", "handler": "x | y", "handler_type": "script"}),
                "/v1/health/state/critical?token=t",
                Handler::Program(shell("x | y".into())),
            ),
            (
                json!({"type": "nodes", "datacenter": "dc2", "handler_type": "http", "http_handler_config": {
                    "path": "https://a/b", "method": "PUT", "timeout": "3s", "header": {"X-A": ["b"]},
                    "tls_skip_verify": true}}),
                "/v1/catalog/nodes?dc=dc2",
                {
                    let post = Post::new("https://a/b").unwrap().with_method("PUT").unwrap().without_tls_verification();
                    let post = post.with_headers(&[("X-A".into(), vec!["b".into()])].into()).unwrap();
                    Handler::Server(Box::new(post.with_timeout(std::time::Duration::from_secs(3))))
                },
            ),
        ] {
            let definition = Definition::from_file(&value).unwrap();
            assert_eq!((definition.subject.path.as_str(), definition.handler), (path, handler));
        }
    }

    #[test]
    fn wrong_ones_are_explained() {
        for (value, expected) in [
            (json!({"type": "nodes"}), "Must define a watch handler"),
            (json!({"args": ["x"]}), "Watch type must be specified"),
            (json!({"type": "nodes", "args": ["x"], "handler": "y"}), "Only one watch handler allowed"),
            (json!({"type": "nodes", "args": ["x"], "handler_type": "http"}), "Only one watch handler allowed"),
            (json!({"type": "nodes", "args": ["x"], "handler_type": "mail"}), "handler_type: invalid value \"mail\""),
            (json!({"type": "nodes", "args": "x"}), "args: expected a list of strings"),
            (json!({"type": "service", "args": ["x"]}), "no service given"),
            (json!({"type": "service", "service": "a", "tag": 1, "args": ["x"]}), "tag: expected a tag"),
            (json!({"type": "services", "service": "web", "args": ["x"]}), "service is not valid"),
            (json!({"type": "nodes", "args": ["x"], "stat": "any"}), "unknown key \"stat\" (did you mean \"state\"?)"),
            (
                json!({"type": "nodes", "http_handler_config": {"path": "a"}}),
                "http_handler_config: path: invalid URL (example",
            ),
        ] {
            let error = Definition::from_file(&value).unwrap_err().explain();
            assert!(error.contains(expected), "{error}");
        }
    }
}
