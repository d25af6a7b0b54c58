//! `lictor kubernetes secret`: lets the chart's Jobs keep the output of `init` and `invite`, without a permission to read Secrets.

use std::{collections::BTreeMap, fs, io, path::Path};

use anyhow::{Context, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use hyper::{Method, StatusCode};
use lictor_base::query::encode;
use serde_json::json;

use crate::{arguments::SecretFlags, source::api::Api};

/// The limit of Kubernetes on the data of a Secret.
const MAX_BYTES: u64 = 1 << 20;

pub async fn run(flags: SecretFlags, out: &mut dyn io::Write) -> anyhow::Result<()> {
    let SecretFlags { name, from, .. } = &flags;
    let data = read_files(from).with_context(|| format!("Cannot use the directory {from:?} (-from)"))?;
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data});
    let secret = Bytes::from(secret.to_string());

    let api = Api::open(&flags.api).await?;
    let namespace = flags.namespace.as_ref().unwrap_or(&api.namespace);
    let secrets = format!("/api/v1/namespaces/{}/secrets", encode(namespace));
    let outcome = match api.send(Method::POST, &secrets, secret.clone()).await {
        Ok(_) => Ok("was created"),
        Err(error) if !error.has_status(StatusCode::CONFLICT) => Err(error),
        Err(_) if flags.replace => {
            api.send(Method::PUT, &format!("{secrets}/{}", encode(name)), secret).await.map(|_| "was replaced")
        }
        Err(_) => Ok("exists, and was kept"),
    };

    let outcome = outcome.with_context(|| format!("Cannot store the Secret {namespace}/{name}"))?;
    Ok(writeln!(out, "The Secret {namespace}/{name} {outcome}")?)
}

/// The content of each file in Base64. Skips directories, which a mounted Secret has.
fn read_files(directory: &Path) -> anyhow::Result<BTreeMap<String, String>> {
    let mut files = BTreeMap::new();
    let mut bytes = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let metadata = fs::metadata(entry.path()).with_context(|| name.clone())?;
        if metadata.is_file() {
            bytes += metadata.len();
            ensure!(bytes <= MAX_BYTES, "a Secret has room for 1 MiB; remove some files");
            let content = fs::read(entry.path()).with_context(|| name.clone())?;
            files.insert(name, BASE64_STANDARD.encode(content));
        }
    }
    ensure!(!files.is_empty(), "it has no files");
    Ok(files)
}
