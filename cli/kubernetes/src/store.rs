//! `lictor kubernetes secret` and `config-map`: let the chart's Job keep its results, without a permission to read Secrets.

use std::{collections::BTreeMap, fs, io, path::Path};

use anyhow::{Context, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use hyper::{Method, StatusCode};
use lictor_base::query::encode;
use serde_json::json;

use crate::{arguments::StoreFlags, source::api::Api};

/// The limit of Kubernetes on the data of either kind.
const MAX_BYTES: u64 = 1 << 20;

#[derive(Clone, Copy)]
pub enum Kind {
    Secret,
    ConfigMap,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Secret => "Secret",
            Self::ConfigMap => "ConfigMap",
        }
    }

    fn encode(self, content: Vec<u8>) -> anyhow::Result<String> {
        match self {
            Self::Secret => Ok(BASE64_STANDARD.encode(content)),
            Self::ConfigMap => String::from_utf8(content).context("a ConfigMap takes only text in UTF-8"),
        }
    }
}

pub async fn run(kind: Kind, flags: StoreFlags, out: &mut dyn io::Write) -> anyhow::Result<()> {
    let StoreFlags { from, object, .. } = &flags;
    let name = &object.name;
    let data = read_files(kind, from).with_context(|| format!("Cannot use the directory {from:?} (-from)"))?;
    let kind = kind.name();
    let body = json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "data": data});
    let body = Bytes::from(body.to_string());

    let api = Api::open(&object.api).await?;
    let namespace = object.namespace.as_ref().unwrap_or(&api.namespace);
    let collection = format!("/api/v1/namespaces/{}/{}s", encode(namespace), kind.to_lowercase());
    let existing = format!("{collection}/{}", encode(name));
    let outcome = match api.send(Method::POST, &collection, body.clone()).await {
        Ok(_) => Ok("was created"),
        Err(error) if !error.has_status(StatusCode::CONFLICT) => Err(error),
        Err(_) if flags.replace => api.send(Method::PUT, &existing, body).await.map(|_| "was replaced"),
        Err(_) if flags.update => api.send(Method::PATCH, &existing, body).await.map(|_| "was updated"),
        Err(_) => Ok("exists, and was kept"),
    };

    let outcome = outcome.with_context(|| format!("Cannot store the {kind} {namespace}/{name}"))?;
    Ok(writeln!(out, "The {kind} {namespace}/{name} {outcome}")?)
}

/// The content of each file, as the API takes it. Skips directories, which a mounted Secret has.
fn read_files(kind: Kind, directory: &Path) -> anyhow::Result<BTreeMap<String, String>> {
    let mut files = BTreeMap::new();
    let mut bytes = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let metadata = fs::metadata(entry.path()).with_context(|| name.clone())?;
        if metadata.is_file() {
            bytes += metadata.len();
            ensure!(bytes <= MAX_BYTES, "a {} has room for 1 MiB; remove some files", kind.name());
            let content = fs::read(entry.path()).with_context(|| name.clone())?;
            let content = kind.encode(content).with_context(|| name.clone())?;
            files.insert(name, content);
        }
    }
    ensure!(!files.is_empty(), "it has no files");
    Ok(files)
}
