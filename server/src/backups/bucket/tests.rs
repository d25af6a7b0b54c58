//! Buckets with the rules and faults of real services. The system tests verify the signatures with a real one.

use std::{fs, sync::Arc};

use lictor_cloud_join::Encryption;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    net::TcpListener,
};

use super::*;

const FILE: &str = "/safe/a%20b%3Ac/x";
const BEGUN: &str = "<InitiateMultipartUploadResult><UploadId>7</UploadId></InitiateMultipartUploadResult>";
const COMPLETED: &str = "<CompleteMultipartUploadResult><ETag>1</ETag></CompleteMultipartUploadResult>";

/// A service that sends raw responses in order, and the last one again. It closes the connection after each.
struct Service {
    settings: BucketSettings,
    /// The heads of the requests.
    requests: Arc<Mutex<Vec<String>>>,
}

impl Service {
    async fn start(responses: Vec<String>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let settings = BucketSettings {
            url: "s3://safe//a b:c/".into(),
            endpoint: Some(format!("http://{}/", listener.local_addr().unwrap())),
            access_key_id: Some("key".into()),
            secret_access_key: Some("5ecre7-key".into()),
            ..BucketSettings::default()
        };
        let requests = Arc::new(Mutex::new(Vec::new()));
        let record = requests.clone();
        tokio::spawn(async move {
            for response in responses.iter().chain(responses.last().into_iter().cycle()) {
                let mut stream = BufReader::new(listener.accept().await.unwrap().0);
                let mut head = String::new();
                while stream.read_line(&mut head).await.unwrap() > "\r\n".len() {}
                let length = header(&head, "content-length").parse().unwrap_or(0);
                stream.read_exact(&mut vec![0; length]).await.unwrap();
                record.lock().push(head);
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        Self { settings, requests }
    }

    fn bucket(&self) -> Bucket {
        self.bucket_with(&[])
    }

    fn bucket_with(&self, variables: &[(&str, &str)]) -> Bucket {
        let variables = [variables, &[("AWS_EC2_METADATA_DISABLED", "true")]].concat();
        let variable = |name: &str| variables.iter().find(|row| row.0 == name).map(|row| row.1.to_owned());
        let backoff = BackoffConfig { init_backoff: Duration::from_micros(10), ..RETRIES.backoff };
        Bucket::with_retries(&self.settings, &variable, RetryConfig { backoff, ..RETRIES }).unwrap()
    }

    /// The method and the target of each request, without the path of the file `x`.
    fn lines(&self) -> Vec<String> {
        self.requests.lock().iter().map(|head| head.split(" HTTP/").next().unwrap().replace(FILE, "")).collect()
    }

    fn headers(&self, name: &str) -> Vec<String> {
        self.requests.lock().iter().map(|head| header(head, name).to_owned()).collect()
    }

    /// A part of `KEY/DATE/REGION` in the signature of each request.
    fn scopes(&self, part: usize) -> Vec<String> {
        let scope = |value: &String| value.split_once('=').unwrap().1.split('/').nth(part).unwrap().to_owned();
        self.headers("authorization").iter().map(scope).collect()
    }
}

fn header<'a>(head: &'a str, name: &str) -> &'a str {
    let mut headers = head.lines().filter_map(|line| line.split_once(": "));
    headers.find(|(other, _)| other.eq_ignore_ascii_case(name)).map_or("", |(_, value)| value)
}

fn response(status: u16, headers: &str, body: &str) -> String {
    format!("HTTP/1.1 {status} X\r\nETag: \"1\"\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len())
}

fn ok(body: &str) -> String {
    response(200, "", body)
}

fn refusal(status: u16, code: &str) -> String {
    response(status, "", &format!("\n <Error><Code>{code}</Code><Message>not\n5ecre7-key</Message></Error>"))
}

fn redirect(region: &str) -> String {
    response(301, &format!("x-amz-bucket-region: {region}\r\n"), "")
}

fn two_parts() -> impl AsyncRead + Unpin {
    std::io::Cursor::new(vec![0; PART_BYTES + 1])
}

/// The element of a file in the folder.
fn file(name: &str) -> String {
    let fields = "<Size>1</Size><LastModified>2027-01-31T12:00:00.000Z</LastModified>";
    format!("<Contents><Key>a b:c/{name}</Key>{fields}</Contents>")
}

fn list(elements: &str) -> String {
    ok(&format!("<ListBucketResult>{elements}</ListBucketResult>"))
}

fn page(name: &str, token: &str) -> String {
    list(&format!("{}<NextContinuationToken>{token}</NextContinuationToken>", file(name)))
}

#[tokio::test]
async fn a_list_that_is_cut_short_is_an_error() {
    let truncated = format!("<IsTruncated>true</IsTruncated>{}", file("x2"));
    for (last, expected) in [
        (list(&truncated), "the list is cut short after 1 files"),
        (list(&format!("{truncated}<NextContinuationToken/>")), "the list is cut short after 1 files"),
        (list(&truncated.replace("true", "True")), "the list is cut short after 1 files"),
        (page("x2", "n"), "page 2 of the list leads back to an earlier page"),
        (ok(&format!("<ListBucketResult>{}", file("x2"))), "the list is invalid"),
    ] {
        let service = Service::start(vec![page("x1", "n"), last]).await;
        let error = service.bucket().list("x").await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        assert_eq!(service.lines().len(), 2, "{error}");
    }
}

#[tokio::test]
async fn foreign_keys_do_not_fail_a_list() {
    let folders =
        ["/", "../", "sub/"].map(|name| format!("<CommonPrefixes><Prefix>a b:c/{name}</Prefix></CommonPrefixes>"));
    let files = ["", "/x", "x1/", "x&#x1;", "x&amp;y"].map(file);
    let elements = format!("{}{}{}<IsTruncated>false</IsTruncated>", files.concat(), folders.concat(), file("x1"));
    let entries = Service::start(vec![list(&elements)]).await.bucket().entries("").await.unwrap();
    let found: Vec<_> = entries.iter().map(|entry| (entry.name.as_str(), entry.bytes, entry.modified.0)).collect();
    assert_eq!(found, [("x&y", 1, 1_801_396_800_000), ("x1", 1, 1_801_396_800_000)]);
}

#[tokio::test]
async fn a_list_has_all_pages() {
    let service = Service::start(vec![page("x1", "n+/="), page("x2", "")]).await;
    assert_eq!(service.bucket().list("x").await.unwrap(), ["x1", "x2"]);
    let query = "delimiter=%2F&list-type=2&prefix=a%20b%3Ac%2Fx";
    assert_eq!(
        service.lines(),
        [format!("GET /safe?{query}"), format!("GET /safe?continuation-token=n%2B%2F%3D&{query}")]
    );
}

#[tokio::test]
async fn another_document_is_not_an_empty_list() {
    let service = Service::start(vec![ok("<ListAllMyBucketsResult/>")]).await;
    let error = service.bucket().list("x").await.unwrap_err().to_string();
    assert!(error.ends_with("(check the endpoint and the addressing style)"), "{error}");
}

#[tokio::test]
async fn uploads_have_signed_checksums_and_request_the_encryption() {
    let mut service = Service::start(["", BEGUN, "", "", COMPLETED].map(ok).into()).await;
    service.settings.encryption = Some(Encryption { method: "aws:kms".into(), kms_key_id: Some("alias/a".into()) });
    service.bucket().put("x", &b"abc"[..]).await.unwrap();
    service.bucket().put("x", two_parts()).await.unwrap();

    let checksums = ["kAFQmDzST7DWlj99KOF/cg==", "", "lplbWNTL9qqpBBtPAMf2rg==", "k7iFrf4NoInN9jSQT9WfcQ==", ""];
    assert_eq!(service.headers("content-md5"), checksums);
    assert_eq!(service.headers("x-amz-server-side-encryption"), ["aws:kms", "aws:kms", "", "", ""]);
    assert_eq!(service.headers("x-amz-server-side-encryption-aws-kms-key-id"), ["alias/a", "alias/a", "", "", ""]);
    for head in service.requests.lock().iter() {
        assert_eq!(head.contains("SignedHeaders=content-md5;"), head.starts_with("PUT"), "{head}");
        assert!(!head.to_ascii_lowercase().contains("x-amz-checksum"), "{head}");
    }
}

#[tokio::test]
async fn only_temporary_failures_are_repeated() {
    for (response, attempts, expected) in [
        (String::new(), 5, "EOF"),
        (response(502, "", "<html>"), 5, "502"),
        (refusal(429, "TooMany"), 5, "429: TooMany: not ***"),
        (refusal(503, "SlowDown"), 5, "503: SlowDown: not ***"),
        (refusal(400, "RequestTimeout"), 5, "400: RequestTimeout: not ***"),
        (refusal(403, "AccessDenied"), 1, "403: AccessDenied: not ***"),
        (refusal(501, "NotImplemented"), 1, "501: NotImplemented: not ***"),
        (redirect("eu-west-1"), 5, "301 (use the region eu-west-1 and its endpoint)"),
        (redirect("not/a.region"), 1, "301"),
    ] {
        let service = Service::start(vec![response]).await;
        let error = service.bucket().put("x", &b"abc"[..]).await.unwrap_err().to_string();
        assert!(error.starts_with("Put \"http://") && error.ends_with(&format!("{FILE}\": {expected}")), "{error}");
        assert_eq!(service.lines().len(), attempts, "{expected}");
    }
}

#[tokio::test]
async fn a_failed_part_is_sent_again_and_a_failed_upload_leaves_no_parts() {
    let parts = [ok(BEGUN), ok(""), refusal(500, "InternalError"), ok("")];
    let end = [refusal(200, "InternalError"), refusal(200, "InvalidPart"), ok("")];
    let service = Service::start([&parts[..], &end].concat()).await;
    let error = service.bucket().put("x", two_parts()).await.unwrap_err().to_string();
    assert!(error.ends_with("200: InvalidPart: not ***"), "{error}");
    let expected = [
        "POST ?uploads=",
        "PUT ?partNumber=1&uploadId=7",
        "PUT ?partNumber=2&uploadId=7",
        "PUT ?partNumber=2&uploadId=7",
        "POST ?uploadId=7",
        "POST ?uploadId=7",
        "DELETE ?uploadId=7",
    ];
    assert_eq!(service.lines(), expected);
}

#[tokio::test]
async fn the_region_that_the_service_names_is_kept() {
    let in_body = "<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-west-1</Region></Error>";
    for first in [redirect("eu-west-1"), response(400, "", in_body)] {
        let service = Service::start(vec![first, ok("")]).await;
        let bucket = service.bucket();
        bucket.put("x", &b"abc"[..]).await.unwrap();
        bucket.delete("x").await.unwrap();
        assert_eq!(service.scopes(2), ["us-east-1", "eu-west-1", "eu-west-1"]);
    }
}

#[tokio::test]
async fn credentials_are_replaced_after_a_minute_and_when_they_have_expired() {
    let mut service = Service::start(vec![ok(""), refusal(400, "ExpiredToken"), ok("")]).await;
    service.settings.access_key_id = None;
    service.settings.secret_access_key = None;
    let file = tempfile::NamedTempFile::new().unwrap();
    let bucket = service.bucket_with(&[("AWS_SHARED_CREDENTIALS_FILE", file.path().to_str().unwrap())]);
    for (key, seconds_later) in [("first", 0), ("second", 0), ("third", 60)] {
        fs::write(&file, format!("[default]\naws_access_key_id={key}\naws_secret_access_key=s")).unwrap();
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(seconds_later)).await;
        tokio::time::resume();
        bucket.put("x", &b"abc"[..]).await.unwrap();
    }
    assert_eq!(service.scopes(0), ["first", "first", "second", "third"]);
}

#[tokio::test]
async fn a_key_with_a_line_end_is_an_error() {
    let mut service = Service::start(vec![ok("")]).await;
    service.settings.access_key_id = Some("key\n".into());
    let error = service.bucket().delete("x").await.unwrap_err().to_string();
    assert!(error.starts_with("the access key's ID has a control character"), "{error}");
}

#[tokio::test]
async fn an_interrupted_download_continues() {
    let rest = response(206, "Content-Range: bytes 3-5/6\r\n", "def");
    let service = Service::start(vec![ok("abcdef").replace("def", ""), rest]).await;
    let mut content = Vec::new();
    service.bucket().get("x", &mut content).await.unwrap();
    assert_eq!(content, b"abcdef");
    assert_eq!(service.headers("range"), ["", "bytes=3-5"]);
}

#[tokio::test]
async fn a_missing_file_counts_as_deleted() {
    for (code, is_deleted) in [("NoSuchKey", true), ("NoSuchBucket", false)] {
        let service = Service::start(vec![refusal(404, code)]).await;
        assert_eq!(service.bucket().delete("x").await.is_ok(), is_deleted);
        assert_eq!(service.lines(), ["DELETE "]);
    }
}

#[test]
fn the_host_is_sent_as_it_is_signed() {
    for (bucket, request, expected) in [
        ("https://S3.Example:443/safe", "/a%2Bb", Some("https://s3.example/safe/a%2Bb")),
        ("https://safe.s3.example", "/?prefix=a+b", Some("https://safe.s3.example/?prefix=a%20b")),
        ("https://s3.eu west.example/safe", "/a", None),
    ] {
        let url = transport::address(bucket, &request.parse().unwrap());
        assert_eq!(url.ok().map(|url| url.to_string()).as_deref(), expected);
    }
}
