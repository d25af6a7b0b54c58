//! A mock server with the responses of the APIs of EC2, ECS and STS, and of the metadata services.

use std::fs;

use rustls::ServerConfig;
use serde_json::{Value, json};

use crate::{
    Source,
    mock::{Mock, Received, Scripted, ok, source},
    pem,
};

const ENTRY: &str = "provider=aws tag_key=role tag_value=\"lictor server\" region=eu-west-1";
const KEYS: &str = "access_key_id=AKIDEXAMPLE secret_access_key=5ecre7+key/==";

fn instance(last: u8) -> String {
    format!(
        "<item><instanceId>i-{last}</instanceId><instanceState><code>16</code><name>running</name></instanceState>\
        <privateIpAddress>10.0.0.{last}</privateIpAddress><ipAddress>192.0.2.{last}</ipAddress><networkInterfaceSet>\
        <item><privateIpAddress>10.0.0.{last}</privateIpAddress><ipv6AddressesSet><item><ipv6Address>2001:db8::{last}\
        </ipv6Address></item></ipv6AddressesSet></item></networkInterfaceSet></item>"
    )
}

fn page(reservations: &[&[u8]], next: &str) -> Scripted {
    let reservation = |instances: &&[u8]| {
        let instances: String = instances.iter().map(|last| instance(*last)).collect();
        format!("<item><reservationId>r-1</reservationId><instancesSet>{instances}</instancesSet></item>")
    };
    let reservations: String = reservations.iter().map(reservation).collect();
    ok(format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<DescribeInstancesResponse \
        xmlns=\"http://ec2.amazonaws.com/doc/2016-11-15/\">\n<requestId>8f7724cf</requestId>\
        <reservationSet>{reservations}</reservationSet>{next}</DescribeInstancesResponse>"
    ))
}

fn refusal(status: u16, code: &str, message: &str) -> Scripted {
    let body = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<Response><Errors><Error><Code>{code}</Code><Message>{message}\
        </Message></Error></Errors><RequestID>ea966190-f9aa-478e-9ede-example</RequestID></Response>"
    );
    (status, Vec::new(), body)
}

#[tokio::test]
async fn instances_of_all_pages() {
    let pages = vec![page(&[&[1, 2], &[3]], "<nextToken>a+b/c=</nextToken>"), page(&[&[4]], "<nextToken/>")];
    let mock = Mock::in_order(pages).await;
    let found = mock.addresses(&format!("{ENTRY} {KEYS}"), &[]).await.unwrap();
    assert_eq!(found, ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"]);
    let received = mock.received();
    let first = "Action=DescribeInstances&Version=2016-11-15&MaxResults=500&Filter.1.Name=tag:role&\
        Filter.1.Value.1=lictor%20server&Filter.2.Name=instance-state-name&Filter.2.Value.1=running";
    assert_eq!(received[0].body, first);
    assert_eq!(received[1].body, format!("{first}&NextToken=a%2Bb%2Fc%3D"));
    for request in received {
        let authorization = request.header("authorization");
        assert!(authorization.contains("/eu-west-1/ec2/aws4_request, SignedHeaders=content-type;host;x-amz-date, "));
        assert_eq!((request.line.as_str(), request.header("host")), ("POST /", mock.address.to_string().as_str()));
    }
}

#[tokio::test]
async fn address_types() {
    for (kind, expected) in [("private_v4", "10.0.0.1"), ("public_v4", "192.0.2.1"), ("public_v6", "2001:db8::1")] {
        let mock = Mock::in_order(vec![page(&[&[1]], "")]).await;
        let found = mock.addresses(&format!("{ENTRY} {KEYS} addr_type={kind}"), &[]).await;
        assert_eq!(found.unwrap(), [expected]);
    }
}

#[tokio::test]
async fn throttled_requests_are_repeated() {
    let throttled = || refusal(503, "RequestLimitExceeded", "Request limit exceeded.");
    let other = refusal(400, "Throttling", "Rate exceeded");
    let mock = Mock::in_order(vec![throttled(), other, page(&[&[1]], "")]).await;
    assert_eq!(mock.addresses(&format!("{ENTRY} {KEYS}"), &[]).await.unwrap(), ["10.0.0.1"]);
    assert_eq!(mock.lines().len(), 3);

    let mock = Mock::in_order(vec![throttled()]).await;
    let error = mock.addresses(&format!("{ENTRY} {KEYS}"), &[]).await.unwrap_err().to_string();
    assert_eq!(error, format!("Post \"{}\": 503: RequestLimitExceeded: Request limit exceeded.", mock.url()));
    assert_eq!(mock.lines().len(), 4);
}

#[tokio::test]
async fn errors_contain_no_credentials() {
    let echo =
        |request: &Received| refusal(401, "AuthFailure", &format!("5ecre7+key/== {}", request.header("authorization")));
    let mock = Mock::start(echo).await;
    let error = mock.addresses(&format!("{ENTRY} {KEYS}"), &[]).await.unwrap_err().to_string();
    assert!(error.contains("401: AuthFailure: ***") && !error.contains("5ecre7"), "{error}");
}

/// The metadata service, with a role whose credentials are replaced at the second request for them.
#[tokio::test]
async fn expired_credentials_of_the_role_are_replaced() {
    let keys = std::sync::atomic::AtomicU32::new(0);
    let mock = Mock::start(move |request| {
        let role = "/latest/meta-data/iam/security-credentials/";
        match request.line.as_str() {
            "PUT /latest/api/token" if request.header("x-aws-ec2-metadata-token-ttl-seconds") == "60" => ok("session"),
            "POST /" if request.header("x-amz-security-token") == "token-1" => {
                refusal(400, "RequestExpired", "Request has expired.")
            }
            "POST /" => page(&[&[1]], ""),
            _ if request.header("x-aws-ec2-metadata-token") != "session" => (401, Vec::new(), String::new()),
            "GET /latest/meta-data/placement/region" => ok("us-west-2"),
            line if line == format!("GET {role}") => ok("lictor"),
            line if line == format!("GET {role}lictor") => {
                let token = format!("token-{}", 1 + keys.fetch_add(1, std::sync::atomic::Ordering::Relaxed));
                ok(json!({"Code": "Success", "AccessKeyId": "ASIA", "SecretAccessKey": "s", "Token": token}))
            }
            _ => (404, Vec::new(), String::new()),
        }
    });
    let mock = mock.await;
    let source = source("provider=aws tag_key=a tag_value=b", &[]);
    let error = source.addresses(&mock.client()).await.unwrap_err().to_string();
    assert!(error.ends_with("400: RequestExpired: Request has expired."), "{error}");
    assert_eq!(source.addresses(&mock.client()).await.unwrap(), ["10.0.0.1"]);
    let signed = mock.received().pop().unwrap();
    assert!(signed.header("authorization").contains("/us-west-2/ec2/"), "{signed:?}");
    assert!(signed.header("authorization").contains("host;x-amz-date;x-amz-security-token"), "{signed:?}");
}

#[tokio::test]
async fn metadata_is_read_without_a_token_and_at_the_given_address() {
    let metadata = Mock::start(|request| match request.line.as_str() {
        "GET /latest/meta-data/placement/region" => ok("us-west-2"),
        _ => (403, Vec::new(), String::new()),
    });
    let metadata = metadata.await;
    let api = Mock::in_order(vec![page(&[&[1]], "")]).await;
    let entry = "provider=aws tag_key=a tag_value=b access_key_id=A secret_access_key=s";
    let found = api.addresses(entry, &[("AWS_EC2_METADATA_SERVICE_ENDPOINT", &metadata.url())]).await;
    assert_eq!(found.unwrap(), ["10.0.0.1"]);
    assert!(api.received()[0].header("authorization").contains("/us-west-2/ec2/"));
}

#[tokio::test]
async fn unusable_roles_are_reported() {
    for (role, expected) in [
        (Some("lictor"), "no credentials of the role lictor: EC2 cannot assume the role lictor."),
        (None, "/security-credentials/\": 404 (attach an IAM role to the instance)"),
    ] {
        let mock = Mock::start(move |request| {
            match (request.line.strip_prefix("GET /latest/meta-data/iam/security-credentials/"), role) {
                (None, _) => ok("session"),
                (Some(""), Some(role)) => ok(role),
                (Some(""), None) => (404, Vec::new(), String::new()),
                _ => {
                    let message = "EC2 cannot assume the role lictor.";
                    ok(json!({"Code": "AssumeRoleUnauthorizedAccess", "Message": message}))
                }
            }
        });
        let error = mock.await.addresses(ENTRY, &[]).await.unwrap_err().to_string();
        assert!(error.ends_with(expected), "{error}");
    }
}

#[tokio::test]
async fn sources_of_credentials() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("credentials");
    fs::write(&file, "[default]\naws_access_key_id = FILE\naws_secret_access_key = s\n[b]\naws_access_key_id=B\n")
        .unwrap();
    let file = file.display().to_string();
    let mock = Mock::start(|request| match request.line.as_str() {
        "GET /role" => {
            ok(json!({"AccessKeyId": request.header("authorization"), "SecretAccessKey": "s", "Token": "t"}))
        }
        _ if request.body.ends_with("&RoleArn=arn:aws:iam::1:role%2Fa&WebIdentityToken=5ecre7") => {
            ok("<AssumeRoleWithWebIdentityResponse xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\">\
            <AssumeRoleWithWebIdentityResult><Credentials><SessionToken>t</SessionToken><SecretAccessKey>s\
            </SecretAccessKey><Expiration>2014-10-24T23:00:23Z</Expiration><AccessKeyId>ASSUMED</AccessKeyId>\
            </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>")
        }
        _ => page(&[], ""),
    });
    let mock = mock.await;
    let environment = [("AWS_ACCESS_KEY_ID", "ENVIRONMENT"), ("AWS_SECRET_ACCESS_KEY", "s")];
    let file = [("AWS_SHARED_CREDENTIALS_FILE", file.as_str())];
    let container =
        [("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/role"), ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "ROLE")];
    let token = folder.path().join("token").display().to_string();
    fs::write(&token, "5ecre7\n").unwrap();
    let identity = [("AWS_ROLE_ARN", "arn:aws:iam::1:role/a"), ("AWS_WEB_IDENTITY_TOKEN_FILE", token.as_str())];
    let all = [&environment[..], &identity, &file, &container].concat();
    for (keys, variables, expected) in [
        (KEYS, &all[..], "AKIDEXAMPLE"),
        ("", &all, "ENVIRONMENT"),
        ("", &all[2..], "ASSUMED"),
        ("", &all[4..], "FILE"),
        ("", &container, "ROLE"),
    ] {
        assert!(mock.addresses(&format!("{ENTRY} {keys}"), variables).await.unwrap().is_empty());
        let signed = mock.received().pop().unwrap();
        assert!(signed.header("authorization").contains(&format!("Credential={expected}/")), "{signed:?}");
    }
    let disabled = [("AWS_EC2_METADATA_DISABLED", "true")];
    let error = mock.addresses(ENTRY, &disabled).await.unwrap_err().to_string();
    let remedy = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or an agent's access_key_id and secret_access_key";
    assert_eq!(error, format!("no AWS credentials ({remedy})"));
    let entry = "provider=aws tag_key=a tag_value=b";
    let error = Source::parse(entry, &|name| (name == disabled[0].0).then(|| "true".into())).unwrap_err();
    assert_eq!(error.problem, "region is missing (add region=REGION)");
}

#[tokio::test]
async fn a_bundle_names_the_trusted_authorities() {
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = pem::key(own.signing_key.serialize_pem().as_bytes()).unwrap();
    let tls = ServerConfig::builder_with_provider(lictor_net::tls::provider());
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let tls = tls.with_single_cert(vec![own.cert.der().clone()], key).unwrap();
    let mock = Mock::start_tls(tls, |_| page(&[&[1]], "")).await;
    let entry = format!("{ENTRY} {KEYS}");
    mock.addresses(&entry, &[]).await.unwrap_err();

    let bundle = tempfile::NamedTempFile::new().unwrap();
    let variables = [("AWS_CA_BUNDLE", bundle.path().to_str().unwrap())];
    let error = mock.addresses(&entry, &variables).await.unwrap_err().to_string();
    assert_eq!(error, "AWS_CA_BUNDLE: no usable CA certificate");
    fs::write(&bundle, own.cert.pem()).unwrap();
    assert_eq!(mock.addresses(&entry, &variables).await.unwrap(), ["10.0.0.1"]);
}

#[tokio::test]
async fn tasks_of_all_clusters() {
    let task = |ip: &str, role: &str| {
        let details = [json!({"name": "subnetId", "value": "s"}), json!({"name": "privateIPv4Address", "value": ip})];
        let attachment = json!({"type": "ElasticNetworkInterface", "details": details});
        json!({"tags": [{"key": "role", "value": role}], "attachments": [attachment]})
    };
    let mock = Mock::start(move |request| {
        if request.line == "GET /v4/task" {
            return ok(json!({"Cluster": "a", "TaskARN": "arn:aws:ecs:us-west-2:111122223333:task/a/158d"}));
        }
        assert!(request.header("authorization").contains("/us-west-2/ecs/"), "{request:?}");
        let sent: Value = serde_json::from_str(&request.body).unwrap();
        match (request.header("x-amz-target").split_once('.').unwrap().1, &sent["nextToken"], &sent["cluster"]) {
            ("ListClusters", Value::Null, _) => ok(json!({"clusterArns": ["a"], "nextToken": "n"})),
            ("ListClusters", ..) => ok(json!({"clusterArns": ["b"]})),
            ("ListTasks", _, cluster) if sent["family"] == "f" => ok(json!({"taskArns": [cluster]})),
            ("DescribeTasks", _, cluster) if cluster == "a" => {
                ok(json!({"tasks": [task("10.0.0.1", "server"), task("10.0.0.2", "web")], "failures": []}))
            }
            ("DescribeTasks", ..) => ok(json!({"tasks": [task("10.0.0.3", "server")]})),
            _ => (400, Vec::new(), json!({"__type": "InvalidParameterException", "message": "wrong"}).to_string()),
        }
    });
    let mock = mock.await;
    let url = format!("{}/v4", mock.url());
    let variables = [("ECS_CONTAINER_METADATA_URI_V4", url.as_str())];
    let entry = format!("provider=aws service=ecs tag_key=role tag_value=server {KEYS}");
    let found = mock.addresses(&format!("{entry} ecs_family=f"), &variables).await;
    assert_eq!(found.unwrap(), ["10.0.0.1", "10.0.0.3"]);
    let error = mock.addresses(&format!("{entry} ecs_cluster=a"), &variables).await.unwrap_err().to_string();
    assert!(error.ends_with("400: wrong"), "{error}");
}
