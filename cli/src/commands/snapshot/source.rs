//! The snapshot that a command reads: a local file, or a file in a bucket, which is downloaded first.

use std::{
    env, fmt, fs, io,
    path::{Path, PathBuf},
};

use anyhow::{Context, anyhow};
use clap::Args;
use lictor_net::outbound::without_passwords;
use lictor_server::backups::bucket::{AddressingStyle, Bucket, BucketError, BucketSettings};
use lictor_sys::files::{create_private, descriptor_path};
use tempfile::TempPath;
use tokio::fs::File;

/// How many files of a folder an error names.
const SUGGESTIONS: usize = 10;

/// Where a snapshot is. `Display` gives its name for messages.
#[derive(Args, Debug, Default)]
pub struct SourceFlags {
    /// File created by `snapshot save` of Lictor or Consul, or s3://BUCKET/FOLDER/FILE
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    bucket: BucketFlags,
}

/// How a bucket is reached.
#[derive(Args, Debug, Default)]
pub struct BucketFlags {
    /// Service that is compatible with S3; default: AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, or AWS
    #[arg(long, value_name = "URL")]
    s3_endpoint: Option<String>,
    /// Region of the bucket; default: AWS_REGION
    #[arg(long, value_name = "REGION")]
    s3_region: Option<String>,
    /// Where requests name the bucket: path (the default) or virtual
    #[arg(long, value_name = "STYLE")]
    s3_addressing_style: Option<AddressingStyle>,
}

/// A snapshot on this host.
pub enum LocalFile {
    Given(PathBuf),
    /// A download without a name in any directory, so that an interrupted command leaves no secrets behind.
    Unnamed {
        path: PathBuf,
        _open: fs::File,
    },
    /// A download on a system that cannot open such a file again.
    Temporary(TempPath),
}

impl LocalFile {
    fn for_download() -> io::Result<Self> {
        let (file, name) = tempfile::Builder::new().make(create_private)?.into_parts();
        Ok(match descriptor_path(&file) {
            Some(path) => Self::Unnamed { path, _open: file },
            None => Self::Temporary(name),
        })
    }

    pub fn path(&self) -> &Path {
        match self {
            Self::Given(path) | Self::Unnamed { path, .. } => path,
            Self::Temporary(path) => path,
        }
    }
}

impl SourceFlags {
    /// Downloads the snapshot if it is in a bucket.
    pub async fn fetch(&self) -> anyhow::Result<LocalFile> {
        let Some(location) = self.file.to_str().and_then(|text| text.strip_prefix("s3://")) else {
            return Ok(LocalFile::Given(self.file.clone()));
        };
        self.download(location).await.with_context(|| format!("Error downloading snapshot {self}"))
    }

    /// `location` is `BUCKET/FOLDER/FILE`.
    async fn download(&self, location: &str) -> anyhow::Result<LocalFile> {
        let (folder, name) = location.rsplit_once('/').unwrap_or((location, ""));
        let bucket = self.bucket.open(format!("s3://{folder}"))?;
        if name.is_empty() {
            return Err(anyhow!("it is a folder; {}", suggestions(bucket.list("").await?)));
        }

        let write_failed =
            || format!("cannot write to {} (set TMPDIR to another directory)", env::temp_dir().display());
        let local = LocalFile::for_download().with_context(write_failed)?;
        let mut file = File::create(local.path()).await.with_context(write_failed)?;
        match bucket.get(name, &mut file).await {
            Ok(()) => Ok(local),
            Err(BucketError::LocalFile(reason)) => Err(anyhow!(reason).context(write_failed())),
            Err(error) if error.is_missing_file() => Err(anyhow!("{error} (end a folder with / to see its files)")),
            Err(error) => Err(error.into()),
        }
    }
}

impl BucketFlags {
    /// `url` is `s3://BUCKET/FOLDER`.
    pub fn open(&self, url: String) -> Result<Bucket, BucketError> {
        let variable = |name: &str| env::var(name).ok().filter(|value| !value.is_empty());
        let in_environment = || variable("AWS_ENDPOINT_URL_S3").or_else(|| variable("AWS_ENDPOINT_URL"));
        let settings = BucketSettings {
            url,
            endpoint: self.s3_endpoint.clone().or_else(in_environment),
            region: self.s3_region.clone(),
            addressing_style: self.s3_addressing_style.unwrap_or_default(),
            ..BucketSettings::default()
        };
        Bucket::open(&settings, &variable)
    }
}

impl fmt::Display for SourceFlags {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&without_passwords(&self.file.to_string_lossy()))
    }
}

/// Names the last files of a folder. None is chosen for the user, because the newest backup may be that of an empty cluster.
fn suggestions(mut names: Vec<String>) -> String {
    if names.is_empty() {
        return "it has no files (if the backups are in a folder below it, name that folder)".into();
    }
    names.sort_unstable();
    let last = &names[names.len().saturating_sub(SUGGESTIONS)..];
    format!("add the name of a file. The last {} of {}:\n  {}", last.len(), names.len(), last.join("\n  "))
}
