//! A folder in a bucket of S3, or of a compatible service: lists, writes, reads and deletes its files.
//!
//! `object_store` builds and repeats the requests. `transport` addresses and sends each attempt, `signing` adds its checksum and
//! signature, `page` parses lists, and `error` decides which failures are temporary.

mod error;
mod page;
mod signing;
#[cfg(test)]
mod tests;
mod transport;

use std::time::Duration;

use futures_util::TryStreamExt;
use lictor_base::time::Time;
pub use lictor_cloud_join::{AddressingStyle, BucketSettings};
use lictor_cloud_join::{BucketAccess, PageTokens};
use object_store::{
    BackoffConfig, MultipartUpload, ObjectStoreExt, RetryConfig,
    aws::{AmazonS3, AmazonS3Builder},
    list::{PaginatedListOptions, PaginatedListStore},
    path::Path,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

pub use self::error::{BucketError, Refusal};
use self::{page::Page, transport::Transport};

/// A larger file is sent in parts of this size, one at a time. S3 takes 10,000 parts.
const PART_BYTES: usize = 8 << 20;
/// Limit on the pages of a list. Each has up to 1,000 files.
const PAGES_MAX: usize = 200;
/// How a request is repeated after a temporary failure.
const RETRIES: RetryConfig = RetryConfig {
    backoff: BackoffConfig { init_backoff: Duration::from_millis(400), max_backoff: Duration::from_secs(5), base: 3.0 },
    max_retries: 4,
    retry_timeout: Duration::from_secs(300),
};

/// A file in the list of a folder.
#[derive(Debug)]
pub struct FileEntry {
    pub name: String,
    pub bytes: u64,
    pub modified: Time,
}

/// A folder in a bucket.
pub struct Bucket {
    client: AmazonS3,
    /// Empty, or with a slash at the end.
    folder: String,
}

impl Bucket {
    /// Validates the settings without any I/O. `variable` reads an environment variable.
    pub fn open(settings: &BucketSettings, variable: &dyn Fn(&str) -> Option<String>) -> Result<Self, BucketError> {
        Self::with_retries(settings, variable, RETRIES)
    }

    fn with_retries(
        settings: &BucketSettings,
        variable: &dyn Fn(&str) -> Option<String>,
        retries: RetryConfig,
    ) -> Result<Self, BucketError> {
        let access =
            BucketAccess::open(settings, variable).map_err(|error| BucketError::Settings(error.to_string()))?;
        let folder = if access.path().is_empty() { String::new() } else { format!("{}/", access.path()) };

        // Google's storage has no request that deletes several files.
        let mut builder = AmazonS3Builder::new().with_retry(retries).with_disable_bulk_delete(true);
        if let Some(encryption) = &settings.encryption {
            builder = builder.with_config("aws_server_side_encryption".parse()?, &encryption.method);
            if let Some(key) = &encryption.kms_key_id {
                builder = builder.with_config("aws_sse_kms_key_id".parse()?, key);
            }
        }
        Ok(Self { client: Transport::new(access).attach(builder).build()?, folder })
    }

    /// The names of the files that begin with `start`, without those in subfolders. A list that is cut short is an error.
    pub async fn list(&self, start: &str) -> Result<Vec<String>, BucketError> {
        Ok(self.entries(start).await?.into_iter().map(|entry| entry.name).collect())
    }

    /// As [`Self::list`], with sizes and times.
    pub async fn entries(&self, start: &str) -> Result<Vec<FileEntry>, BucketError> {
        let prefix = format!("{}{start}", self.folder);
        let mut options = PaginatedListOptions { delimiter: Some("/".into()), ..PaginatedListOptions::default() };
        let mut entries = Vec::new();
        let mut pages = PageTokens::at_most(PAGES_MAX);
        loop {
            let mut response = self.client.list_paginated(Some(&prefix), options.clone()).await?;
            let page = response.result.extensions.remove::<Page>();
            let page = page.ok_or_else(|| BucketError::Protocol("the response has no page of a list".into()))?;
            entries.extend(page.files(&self.folder));

            let next = pages.next(Some(page.next_continuation_token));
            options.page_token = next.map_err(|cause| BucketError::Endless { prefix: prefix.clone(), cause })?;
            if options.page_token.is_none() {
                return Ok(entries);
            }
        }
    }

    /// Stores a file. It appears completely or not at all.
    pub async fn put(&self, name: &str, mut content: impl AsyncRead + Unpin) -> Result<(), BucketError> {
        let path = self.path(name)?;
        let first = next_part(&mut content).await?;
        if first.len() < PART_BYTES {
            self.client.put(&path, first.into()).await?;
            return Ok(());
        }

        let mut upload = self.client.put_multipart(&path).await?;
        let sent = send_parts(upload.as_mut(), first, content).await;
        if sent.is_err() {
            // Frees the parts. The first error is the one to report.
            drop(upload.abort().await);
        }
        sent
    }

    /// Copies a file to `target`. An interrupted download continues where it has stopped.
    pub async fn get(&self, name: &str, mut target: impl AsyncWrite + Unpin) -> Result<(), BucketError> {
        let mut pieces = self.client.get(&self.path(name)?).await?.into_stream();
        while let Some(piece) = pieces.try_next().await? {
            target.write_all(&piece).await?;
        }
        Ok(target.flush().await?)
    }

    /// Deletes a file if it exists.
    pub async fn delete(&self, name: &str) -> Result<(), BucketError> {
        match self.client.delete(&self.path(name)?).await.map_err(BucketError::from) {
            // AWS reports success for a missing file, but Google's storage does not.
            Err(error) if error.is_missing_file() => Ok(()),
            outcome => outcome,
        }
    }

    fn path(&self, name: &str) -> Result<Path, BucketError> {
        let path = format!("{}{name}", self.folder);
        Path::parse(&path).map_err(|_| BucketError::Path(path))
    }
}

async fn send_parts(
    upload: &mut dyn MultipartUpload,
    mut part: Vec<u8>,
    mut rest: impl AsyncRead + Unpin,
) -> Result<(), BucketError> {
    while !part.is_empty() {
        upload.put_part(part.into()).await?;
        part = next_part(&mut rest).await?;
    }
    upload.complete().await?;
    Ok(())
}

async fn next_part(content: impl AsyncRead + Unpin) -> Result<Vec<u8>, BucketError> {
    let mut part = Vec::with_capacity(PART_BYTES);
    content.take(PART_BYTES as u64).read_to_end(&mut part).await?;
    Ok(part)
}
