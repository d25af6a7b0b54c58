//! Service definitions in configuration files, in JSON or HCL. Other settings in the files are validated and ignored.
//!
//! All files are parsed and validated before the first request, so an invalid file changes nothing.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use lictor_agent::definition::ServiceDefinition;
use lictor_base::{boolean, hcl, text_file};
use lictor_config::check_keys;
use lictor_registry::fields::{DefinitionError, Fields, Strictness, fold};
use serde_json::{Map, Value};

use crate::config_directory::ConfigDirectory;

/// Maximum size of a file in bytes. A longer one is not a list of services.
const FILE_MAX_BYTES: u64 = 4 * 1024 * 1024;

/// Why the services in a file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The file cannot be read.
    #[error("cannot read {path:?}")]
    Unreadable { path: PathBuf, source: io::Error },
    /// The content is invalid.
    #[error("{path:?}: {problem}")]
    Invalid {
        path: PathBuf,
        /// The error, its position and the remedy.
        problem: String,
    },
}

/// A service defined in a file.
#[derive(Debug)]
pub struct FileService {
    /// The ID, or the name if no ID is given.
    pub id: String,
    pub name: String,
    /// The request body of the registration. The agent validates it again.
    pub body: Value,
}

/// The services of all files and directories, in order. A file
/// must define at least one service; a directory may be empty.
///
/// # Errors
/// The first file that cannot be used.
pub fn services(paths: &[PathBuf]) -> Result<Vec<FileService>, FileError> {
    let mut services = Vec::new();
    for path in paths {
        if path.is_dir() {
            let unreadable = |source| FileError::Unreadable { path: path.clone(), source };
            let directory = ConfigDirectory::list(path).map_err(unreadable)?;
            directory.warn_of_skipped();
            for file in &directory.files {
                services.extend(in_file(file)?);
            }
            continue;
        }
        let found = in_file(path)?;
        if found.is_empty() {
            let problem = "it defines no service (example: {\"service\": {\"name\": \"web\", \"port\": 80}})".into();
            return Err(FileError::Invalid { path: path.clone(), problem });
        }
        services.extend(found);
    }
    Ok(services)
}

fn in_file(path: &Path) -> Result<Vec<FileService>, FileError> {
    let document = read(path)?;
    let has = |name| document.as_object().is_some_and(|fields| fields.keys().any(|key| fold(key) == name));
    if has("name") && !has("service") && !has("services") {
        let problem = "a service's fields stand at the top (enclose them: {\"service\": {...}})".into();
        return Err(FileError::Invalid { path: path.into(), problem });
    }
    in_document(document).map_err(|problem| FileError::Invalid { path: path.into(), problem: problem.explain() })
}

fn read(path: &Path) -> Result<Value, FileError> {
    let unreadable = |source| FileError::Unreadable { path: path.into(), source };
    let invalid = |problem| FileError::Invalid { path: path.into(), problem };
    if fs::metadata(path).map_err(unreadable)?.len() > FILE_MAX_BYTES {
        return Err(invalid(format!("larger than {} MiB", FILE_MAX_BYTES >> 20)));
    }
    let text = text_file::decode(fs::read(path).map_err(unreadable)?).map_err(|error| invalid(error.to_string()))?;
    if text.trim().is_empty() {
        return Ok(Value::Object(Map::new()));
    }

    let value = match path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("hcl")) {
        true => hcl::parse(&text).map(Value::Object),
        false => hcl::parse_commented_json(&text),
    };
    value.map_err(|error| invalid(error.to_string()))
}

fn in_document(mut document: Value) -> Result<Vec<FileService>, DefinitionError> {
    restore_whole_numbers(&mut document);
    let mut fields = Fields::of(&document, Strictness::File)?;
    let written = fields.one_or_several("service", "services")?;
    if let Value::Object(settings) = &document {
        let others = settings.iter().filter(|(key, _)| !matches!(fold(key).as_str(), "service" | "services"));
        let others: Map<String, Value> = others.map(|(key, value)| (key.clone(), value.clone())).collect();
        check_keys(&others.into())?;
    }

    let services = written.into_iter().map(|written| {
        let service = ServiceDefinition::from_file(written)?.service;
        Ok(FileService { id: service.id.to_string(), name: service.name.to_string(), body: unquoted(body(written)) })
    });
    services.collect()
}

/// Converts numbers such as `8080.0` and `8.08e3` to integers: languages
/// with only one number type, such as Lua, write ports like this.
fn restore_whole_numbers(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(restore_whole_numbers),
        Value::Object(fields) => fields.values_mut().for_each(restore_whole_numbers),
        Value::Number(number) if number.is_f64() => {
            let whole = number.as_f64().filter(|number| number.fract() == 0.0);
            if let Some(whole) = whole.and_then(|number| format!("{number:.0}").parse::<i64>().ok()) {
                *value = whole.into();
            }
        }
        _ => {}
    }
}

/// Converts the numbers and booleans that a file may have in quotes, and a single block of `ports`: a request body may not.
fn unquoted(mut value: Value) -> Value {
    const NUMBERS: [&str; 12] = [
        "port",
        "passing",
        "warning",
        "outputmaxsize",
        "successbeforepassing",
        "failuresbeforewarning",
        "failuresbeforecritical",
        "localserviceport",
        "localbindport",
        "listenerport",
        "localpathport",
        "outboundlistenerport",
    ];
    const FLAGS: [&str; 10] = [
        "enabletagoverride",
        "default",
        "native",
        "disableredirects",
        "tlsskipverify",
        "tcpusetls",
        "grpcusetls",
        "h2pingusetls",
        "dialeddirectly",
        "checks",
    ];

    match &mut value {
        Value::Array(items) => items.iter_mut().for_each(|item| *item = unquoted(item.take())),
        Value::Object(fields) => {
            for (key, field) in fields {
                *field = match (fold(key).as_str(), field.take()) {
                    ("meta" | "header" | "config", free) => free,
                    ("ports", one @ Value::Object(_)) => vec![unquoted(one)].into(),
                    ("expectstatus", Value::Array(codes)) => codes.into_iter().map(unquoted_number).collect(),
                    (key, number) if NUMBERS.contains(&key) && number.is_string() => unquoted_number(number),
                    (key, Value::String(text)) if FLAGS.contains(&key) => {
                        boolean::parse(&text).map_or(text.into(), Value::from)
                    }
                    (_, other) => unquoted(other),
                };
            }
        }
        _ => {}
    }
    value
}

fn unquoted_number(value: Value) -> Value {
    value.as_str().and_then(|text| text.parse::<i64>().ok()).map_or(value, Value::from)
}

/// Converts a service to a request body. There, `check` is a
/// single check and `checks` a list; in a file either may be both.
fn body(written: &Value) -> Value {
    let Value::Object(fields) = written else { return written.clone() };
    let mut body = Map::new();
    let mut checks = Vec::new();
    for (key, value) in fields {
        match (fold(key).as_str(), value) {
            ("check" | "checks", Value::Array(several)) => checks.extend(several.iter().cloned()),
            ("check" | "checks", one) => checks.push(one.clone()),
            _ => _ = body.insert(key.clone(), value.clone()),
        }
    }
    if !checks.is_empty() {
        body.insert("checks".into(), checks.into());
    }
    body.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_text(text: &str) -> Result<Vec<String>, String> {
        let services = in_document(serde_json::from_str(text).unwrap()).map_err(|error| error.explain())?;
        Ok(services.into_iter().map(|service| format!("{} {}", service.id, service.name)).collect())
    }

    #[test]
    fn one_service_or_several() {
        assert_eq!(read_text(r#"{"service": {"name": "web", "port": 80}}"#).unwrap(), ["web web"]);
        let many = r#"{"services": [{"name": "a", "id": "a1"}, {"Name": "b", "enable_tag_override": true}]}"#;
        assert_eq!(read_text(many).unwrap(), ["a1 a", "b b"]);
    }

    #[test]
    fn other_settings_and_numbers_with_a_fraction_are_taken() {
        let text = r#"{"datacenter": "dc1", "ports": {"http": 8500.0}, "service": {"name": "web", "port": 8.08e3}}"#;
        let services = in_document(serde_json::from_str(text).unwrap()).unwrap();
        assert_eq!(services[0].body, serde_json::json!({"name": "web", "port": 8080}));
        assert!(read_text(r#"{"service": {"name": "web", "port": 80.5}}"#).unwrap_err().contains("80.5"));
    }

    #[test]
    fn directories_are_read_and_files_must_have_a_service() {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, contents: &[u8]| fs::write(directory.path().join(name), contents).unwrap();
        let read = |name: &str| {
            let services = services(&[directory.path().join(name)]).map_err(|error| error.to_string())?;
            Ok::<_, String>(services.into_iter().map(|service| service.id).collect::<Vec<_>>())
        };
        assert_eq!(read("").unwrap(), [""; 0]);
        write("b.json", b"\xef\xbb\xbf{\"service\": {\"name\": \"b\"}}");
        write("a.hcl", b"service { name = \"a\" }");
        write("agent.hcl", b"datacenter = \"dc1\"");
        write("empty.json", b"");
        write("README", b"no JSON");
        assert_eq!(read("").unwrap(), ["a", "b"]);
        assert!(read("agent.hcl").unwrap_err().contains("it defines no service"));
        write("utf16.json", b"\xff\xfe{\0}\0");
        assert!(read("utf16.json").unwrap_err().contains("it defines no service"));
    }

    #[test]
    fn blocks_of_hcl_become_a_body() {
        let text = r#"
            service {
                name = "web"
                tags = ["a"]
                check { name = "one" tcp = "127.0.0.1:1" interval = "10s" }
                check { name = "two" ttl = "10s" }
            }
        "#;
        let services = in_document(Value::Object(hcl::parse(text).unwrap())).unwrap();
        let body = &services[0].body;
        assert_eq!((&body["name"], &body["tags"][0]), (&"web".into(), &"a".into()));
        assert_eq!((&body["checks"][1]["ttl"], body.get("check")), (&"10s".into(), None));
        assert_eq!(ServiceDefinition::from_json(body).unwrap().checks.len(), 2);
    }

    #[test]
    fn errors_include_the_position() {
        for (text, part) in [
            ("[]", "expected"),
            (r#"{"service": {"name": "web", "prot": 80}}"#, "service \"web\": unknown key \"prot\""),
            (r#"{"service": {"name": "web", "check": {"tcp": "x:1", "interval": "10"}}}"#, "\"10\""),
            (r#"{"sevice": {}}"#, "unknown key \"sevice\""),
        ] {
            let error = read_text(text).unwrap_err();
            assert!(error.contains(part), "{error}");
        }
        let error = services(&["/nonexistent.json".into()]).unwrap_err();
        assert!(error.to_string().contains("cannot read \"/nonexistent.json\""), "{error}");
    }

    #[test]
    fn numbers_and_booleans_may_be_in_quotes() {
        let text = r#"service { name = "web" meta { port = "1" } enable_tag_override = "true" ports { name = "a" port = "80" }
            check { tcp = "127.0.0.1:1" interval = "1s" failures_before_critical = "3" } }"#;
        let document = Value::Object(hcl::parse(text).unwrap());
        let sent = ServiceDefinition::from_json(&in_document(document.clone()).unwrap()[0].body).unwrap();
        assert_eq!(sent, ServiceDefinition::from_file(&document["service"]).unwrap());
        assert_eq!((sent.service.port, sent.checks[0].definition.failures_before_critical), (80, 3));
    }
}
