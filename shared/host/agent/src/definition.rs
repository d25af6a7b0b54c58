//! Decodes the definitions of services and checks in configuration files and request bodies.
//!
//! Decoding also fills in defaults (IDs, names, weights, tagged addresses) and rejects invalid definitions
//! with Consul's error messages. It does not decide whether this agent can run a check: [`super::check`] does.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use lictor_acl::Credential;
use lictor_base::duration;
use lictor_registry::{
    command::sizes::{self, PAIR_KEY_BYTES, PAIR_VALUE_BYTES, PAIRS},
    fields::{DefinitionError, Fields, Strictness, mesh, placement},
    model::{Check, CheckDefinition, CheckId, Meta, Service, ServiceAddress, ServiceId, Status, Weights},
};
use serde_json::Value;
use smol_str::{SmolStr, format_smolstr};

use super::{check, sidecar};

/// Keys of Consul's Enterprise edition. They are accepted only for the default namespace and partition.
pub const IGNORED_KEYS: [&str; 3] = ["namespace", "ns", "partition"];
/// Keys of a check that are accepted and ignored.
const MESH_CHECK_KEYS: [&str; 2] = ["proxyhttp", "proxygrpc"];
/// Maximum weight in an SRV record.
const WEIGHT_MAX: i64 = 65_535;

/// A service with its checks. The agent sets the service's `node` and `origin`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceDefinition {
    pub service: Service,
    /// The service's checks, with their IDs and names filled in.
    pub checks: Vec<CheckRegistration>,
    /// The configuration file that defines it; empty if none does.
    pub file: SmolStr,
    /// The token for writing it to the registry; none: the token of the client that registers it.
    pub token: Credential,
    /// The proxy that is registered and removed together with the service. Port 0: the agent selects one.
    pub sidecar: Option<Box<ServiceDefinition>>,
}

/// A check of the node or of a service on it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckRegistration {
    /// Unique on the node.
    pub id: CheckId,
    /// A display name.
    pub name: SmolStr,
    /// Notes for operators.
    pub notes: SmolStr,
    /// The service that it checks; empty: the node.
    pub service_id: ServiceId,
    /// The status until the first run; critical by default. `None` for a check with a tag, which only a result can give.
    pub status: Option<Status>,
    /// What to run, and how often.
    pub definition: CheckDefinition,
    /// Whether it was defined inside its service. Consul omits
    /// the interval and timeout of such checks if they are zero.
    pub nested: bool,
    /// The configuration file that defines it; empty if none does.
    pub file: SmolStr,
    /// The token for writing it to the registry; none: the token of the client that registers it.
    pub token: Credential,
}

impl ServiceDefinition {
    /// Decodes the body of a registration. Keys may be in any letter case.
    ///
    /// # Errors
    /// [`DefinitionError`], whose message is sent to the client.
    pub fn from_json(value: &Value) -> Result<Self, DefinitionError> {
        Self::read(value, Strictness::Body, None)
    }

    /// Decodes a `service` stanza of a configuration file.
    ///
    /// # Errors
    /// [`DefinitionError`]; its `explain` names the service, the check and the key.
    pub fn from_file(value: &Value) -> Result<Self, DefinitionError> {
        let name = Fields::of(value, Strictness::File)?.text("name").unwrap_or_default();
        Self::read(value, Strictness::File, None).map_err(|error| error.within(format!("service {:?}", name.as_str())))
    }

    /// The service, and its proxy if it has one.
    pub fn with_sidecar(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.sidecar.as_deref())
    }

    /// Decodes a definition. `parent` is the service that a proxy belongs to.
    fn read(value: &Value, strictness: Strictness, parent: Option<&Service>) -> Result<Self, DefinitionError> {
        let mut fields = Fields::of(value, strictness)?;
        let has_single = fields.has("check");
        let given = fields.one_or_several("check", "checks")?;
        let mut service = read_service(&mut fields)?;
        let (mut mesh_fields, sidecar) = mesh::read(&mut fields)?;
        let token = Credential::new(&fields.text("token")?);
        ignore_default_tenant(&mut fields)?;
        fields.finish()?;
        if strictness == Strictness::File && validate_service_address(&service.address).is_err() {
            // Consul starts with such an address, but then fails to register the service.
            service.address = SmolStr::default();
        }

        let checks = read_nested_checks(given, strictness, has_single)?;
        if let Some(parent) = parent {
            sidecar::complete(&mut service, &mut mesh_fields, sidecar.is_some(), parent)?;
        }
        finish_service(&mut service)?;
        mesh::complete(&mut mesh_fields);
        // A proxy without a port gets one later.
        mesh::validate(&mesh_fields, if parent.is_some() { service.port.max(1) } else { service.port })?;
        service.mesh = mesh_fields.into();

        let checks = finish_nested_checks(checks, &service)?;
        if strictness == Strictness::Body {
            ensure_unique_ids(&checks)?;
        }

        let sidecar = match sidecar {
            Some(written) => {
                let read = Self::read(written, strictness, Some(&service));
                let mut sidecar = read.map_err(|error| error.within("sidecar_service"))?;
                sidecar.token = sidecar.token.or(&token);
                Some(Box::new(sidecar))
            }
            None => None,
        };
        Ok(Self { service, checks, file: SmolStr::default(), token, sidecar })
    }
}

fn ignore_default_tenant(fields: &mut Fields<'_>) -> Result<(), DefinitionError> {
    fields.require_default_tenant()?;
    fields.ignore(&IGNORED_KEYS);
    Ok(())
}

/// Decodes the checks inside a service. `has_single`: the definition has the key `check`, not only `checks`.
fn read_nested_checks(
    given: Vec<&Value>,
    strictness: Strictness,
    has_single: bool,
) -> Result<Vec<UnvalidatedCheck>, DefinitionError> {
    let mut checks = Vec::new();
    for (number, check) in given.into_iter().enumerate() {
        let place = format!("check {}", number + 1);
        let mut check = Fields::of(check, strictness).map_err(|error| error.within(&place))?;
        let read = read_check(&mut check).and_then(|read| {
            ignore_default_tenant(&mut check)?;
            check.finish().map(|()| read)
        });
        let read = read.map_err(|error| error.within(&place))?;
        // Clients that always create the `Check` object send an empty one for "no check".
        let is_no_check =
            strictness == Strictness::Body && has_single && number == 0 && read == UnvalidatedCheck::default();
        if !is_no_check {
            checks.push(read);
        }
    }
    Ok(checks)
}

/// Validates the checks inside a service, and fills in their IDs and names.
fn finish_nested_checks(
    mut checks: Vec<UnvalidatedCheck>,
    service: &Service,
) -> Result<Vec<CheckRegistration>, DefinitionError> {
    let count = checks.len();
    for (number, check) in checks.iter_mut().enumerate() {
        validate_check(check, "Status for checks must 'passing', 'warning', 'critical'")
            .map_err(|error| error.within(format!("check {}", number + 1)))?;

        let check = &mut check.registration;
        check.nested = true;
        check.service_id = service.id.clone();
        if check.name.is_empty() {
            check.name = format_smolstr!("Service '{}' check", service.name);
        }
        if check.id.is_empty() && count == 1 {
            check.id = CheckId(format_smolstr!("service:{}", service.id));
        } else if check.id.is_empty() {
            check.id = CheckId(format_smolstr!("service:{}:{}", service.id, number + 1));
        }
    }
    Ok(checks.into_iter().map(|check| check.registration).collect())
}

fn ensure_unique_ids(checks: &[CheckRegistration]) -> Result<(), DefinitionError> {
    let mut seen = BTreeSet::new();
    for check in checks {
        if !seen.insert(check.id.key()) {
            return Err(DefinitionError::invalid(format!("Invalid check: duplicate ID {:?}", &*check.id)));
        }
    }
    Ok(())
}

impl CheckRegistration {
    /// The check's first row, without its node, its origin and its service's name.
    pub fn row(&self) -> Check {
        let display = |span: Duration| match self.nested && span.is_zero() {
            true => SmolStr::default(),
            false => duration::show(span).into(),
        };
        Check {
            id: self.id.clone(),
            name: self.name.clone(),
            status: self.status.unwrap_or_default(),
            notes: self.notes.clone(),
            service_id: self.service_id.clone(),
            kind: check::kind_name(&self.definition).into(),
            interval: display(self.definition.interval),
            timeout: display(self.definition.timeout),
            runs: Some(Box::new(self.definition.clone())),
            ..Check::default()
        }
        .with_defined_tag()
    }

    /// Decodes the body of a check's registration. Keys may be in any letter case.
    ///
    /// # Errors
    /// [`DefinitionError`], whose message is sent to the client.
    pub fn from_json(value: &Value) -> Result<Self, DefinitionError> {
        Self::read(value, Strictness::Body)
    }

    /// Decodes a `check` stanza of a configuration file.
    ///
    /// # Errors
    /// [`DefinitionError`]; its `explain` names the check and the key.
    pub fn from_file(value: &Value) -> Result<Self, DefinitionError> {
        let mut named = Fields::of(value, Strictness::File)?;
        let names = ["name", "id", "checkid"].map(|key| named.text(key).unwrap_or_default());
        let name = names.into_iter().find(|name| !name.is_empty()).unwrap_or_default();
        Self::read(value, Strictness::File).map_err(|error| error.within(format!("check {:?}", name.as_str())))
    }

    fn read(value: &Value, strictness: Strictness) -> Result<Self, DefinitionError> {
        let mut fields = Fields::of(value, strictness)?;
        let mut check = read_check(&mut fields)?;
        check.registration.token = Credential::new(&fields.text("token")?);
        ignore_default_tenant(&mut fields)?;
        fields.finish()?;

        let has_id = strictness == Strictness::File && !check.registration.id.is_empty();
        if check.registration.name.is_empty() && !has_id {
            return Err(DefinitionError::invalid("Missing check name"));
        }
        validate_check(&check, "Bad check status")?;
        validate_tag(&check.registration.definition, &check.registration.service_id)?;
        if check.registration.id.is_empty() {
            check.registration.id = CheckId(check.registration.name.clone());
        }
        Ok(check.registration)
    }
}

fn read_service(fields: &mut Fields<'_>) -> Result<Service, DefinitionError> {
    let id = fields.text("id")?;
    let (port, ports) = placement::ports(fields)?;
    Ok(Service {
        id: ServiceId(id),
        name: fields.text("name")?.into(),
        tags: fields.texts("tags")?,
        address: fields.text("address")?,
        port,
        ports,
        locality: placement::locality(fields)?,
        meta: fields.map("meta")?,
        tagged_addresses: tagged_addresses(fields)?,
        weights: weights(fields)?,
        enable_tag_override: fields.flag("enabletagoverride")?,
        ..Service::default()
    })
}

/// Decodes `TaggedAddresses` of a service: a map from a network's name to an address and port.
pub fn tagged_addresses(fields: &mut Fields<'_>) -> Result<BTreeMap<SmolStr, ServiceAddress>, DefinitionError> {
    let mut addresses = BTreeMap::new();
    let strictness = fields.strictness();
    for (network, value) in fields.object("taggedaddresses")? {
        let read = || {
            let mut fields = Fields::of(value, strictness)?;
            let address = fields.text("address")?;
            let port = fields.number("port")?.unwrap_or_default();
            fields.finish().map(|()| ServiceAddress { address, port })
        };
        addresses.insert(network.into(), read().map_err(|error| error.within(format!("tagged address {network:?}")))?);
    }
    Ok(addresses)
}

/// Decodes `Weights` of a service for the catalog. Consul's Go client sends zeros
/// for "not set", so values that an agent rejects become 1 and 1 here, as in Consul.
pub fn catalog_weights(fields: &mut Fields<'_>) -> Result<Weights, DefinitionError> {
    match weights(fields) {
        Err(error) if !error.is_decoding() => Ok(Weights::default()),
        read => read,
    }
}

/// Decodes `Weights` of a service; 1 and 1 if absent.
///
/// # Errors
/// The value has another type or exceeds Consul's limits.
fn weights(fields: &mut Fields<'_>) -> Result<Weights, DefinitionError> {
    let in_file = fields.strictness() == Strictness::File;
    let Some(mut fields) = fields.fields("weights")? else { return Ok(Weights::default()) };
    let absent = i64::from(in_file);
    let passing = fields.number("passing")?.unwrap_or(absent);
    let warning = fields.number("warning")?.unwrap_or(absent);
    fields.finish()?;

    let invalid = |what| Err(DefinitionError::invalid(format!("Invalid Weights: {what}")));
    if passing < 1 {
        return invalid("Passing must be greater than 0");
    }
    if warning < 0 {
        return invalid("Warning must be greater or equal than 0");
    }
    match (u32::try_from(passing), u32::try_from(warning)) {
        (Ok(passing), Ok(warning)) if i64::from(passing.max(warning)) <= WEIGHT_MAX => Ok(Weights { passing, warning }),
        _ => invalid("DNS Weight must be between 0 and 65535"),
    }
}

fn finish_service(service: &mut Service) -> Result<(), DefinitionError> {
    if service.name.is_empty() {
        return Err(DefinitionError::invalid("Missing service name"));
    }
    validate_service_address(&service.address)?;
    validate_meta(&service.meta)?;
    sizes::service(service).map_err(|error| DefinitionError::invalid(error.to_string()))?;

    if service.id.is_empty() {
        service.id = ServiceId(service.name.0.clone());
    }
    if let Ok(ip) = service.address.parse::<std::net::IpAddr>() {
        let networks = if ip.is_ipv4() { ["lan_ipv4", "wan_ipv4"] } else { ["lan_ipv6", "wan_ipv6"] };
        for network in networks {
            let same = || ServiceAddress { address: service.address.clone(), port: service.port };
            service.tagged_addresses.entry(network.into()).or_insert_with(same);
        }
    }
    Ok(())
}

/// Rejects an unspecified address (`0.0.0.0`, `::`): no client can connect to it.
pub fn validate_service_address(address: &str) -> Result<(), DefinitionError> {
    let ip = address.trim_start_matches('[').trim_end_matches(']').parse::<std::net::IpAddr>();
    if ip.is_ok_and(|ip| ip.is_unspecified()) {
        return Err(DefinitionError::invalid("Invalid service address"));
    }
    Ok(())
}

/// Checks metadata against Consul's limits: 64 pairs, keys of 128 letters, digits, `-` and `_`, values of 512 bytes.
pub fn validate_meta(meta: &Meta) -> Result<(), DefinitionError> {
    let invalid = |what: String| Err(DefinitionError::invalid(format!("Invalid Service Meta: {what}")));
    if meta.len() > PAIRS {
        return invalid(format!("Node metadata cannot contain more than {PAIRS} key/value pairs"));
    }
    for (key, value) in meta {
        let pair = format!("Couldn't load metadata pair ('{key}', '{value}')");
        if key.is_empty() {
            return invalid(format!("{pair}: Key cannot be blank"));
        }
        if !key.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_') {
            return invalid(format!("{pair}: Key contains invalid characters"));
        }
        if key.len() > PAIR_KEY_BYTES {
            return invalid(format!("{pair}: Key is too long (limit: {PAIR_KEY_BYTES} characters)"));
        }
        if value.len() > PAIR_VALUE_BYTES {
            return invalid(format!("{pair}: Value is too long (limit: {PAIR_VALUE_BYTES} characters)"));
        }
    }
    Ok(())
}

#[derive(Default, PartialEq, Eq)]
struct UnvalidatedCheck {
    registration: CheckRegistration,
    /// The status as written, which may be invalid.
    status: SmolStr,
}

fn read_check(fields: &mut Fields<'_>) -> Result<UnvalidatedCheck, DefinitionError> {
    let id = fields.text("id")?;
    let check_id = fields.text("checkid")?;
    let mut status = fields.text("status")?;
    if fields.strictness() == Strictness::File && Status::parse(&status).is_none() {
        // Consul accepts any text and treats an unknown status as not passing.
        status = SmolStr::default();
    }
    let definition = check_definition(fields)?;
    let registration = CheckRegistration {
        id: CheckId(if check_id.is_empty() { id } else { check_id }),
        name: fields.text("name")?,
        notes: fields.text("notes")?,
        service_id: ServiceId(fields.text("serviceid")?),
        status: Status::parse(&status).filter(|_| definition.tag.is_empty()),
        definition,
        nested: false,
        file: SmolStr::default(),
        token: Credential::none(),
    };
    Ok(UnvalidatedCheck { registration, status })
}

/// Decodes what a check runs and how often. `fields` is the object that contains these settings.
pub fn check_definition(fields: &mut Fields<'_>) -> Result<CheckDefinition, DefinitionError> {
    let args = fields.texts("args")?;
    let script_args = fields.texts("scriptargs")?;
    let deregister = fields.duration("deregistercriticalserviceafter")?;
    let h2ping = fields.text("h2ping")?;
    if fields.strictness() == Strictness::Body {
        fields.ignore(&MESH_CHECK_KEYS);
    }
    let definition = CheckDefinition {
        http: fields.text("http")?,
        header: fields.map_of_texts("header")?,
        method: fields.text("method")?,
        body: fields.text("body")?,
        disable_redirects: fields.flag("disableredirects")?,
        expect_status: fields.numbers("expectstatus")?,
        expect_body: fields.text("expectbody")?,
        tls_server_name: fields.text("tlsservername")?,
        tls_skip_verify: fields.flag("tlsskipverify")?,
        tcp: fields.text("tcp")?,
        tcp_use_tls: fields.flag("tcpusetls")?,
        udp: fields.text("udp")?,
        grpc: fields.text("grpc")?,
        grpc_use_tls: fields.flag("grpcusetls")?,
        h2ping_use_tls: fields.optional_flag("h2pingusetls")?.unwrap_or(!h2ping.is_empty()),
        h2ping,
        script_args: if args.is_empty() { script_args } else { args },
        docker_container_id: fields.text("dockercontainerid")?,
        shell: fields.text("shell")?,
        alias_node: fields.text("aliasnode")?,
        alias_service: fields.text("aliasservice")?,
        os_service: fields.text("osservice")?,
        // Only the catalog has checks that follow a session.
        session_name: SmolStr::default(),
        tag: fields.text("tag")?,
        ttl: fields.duration("ttl")?,
        interval: fields.duration("interval")?,
        timeout: fields.duration("timeout")?,
        deregister_critical_service_after: deregister,
        output_max_size: fields.number("outputmaxsize")?.unwrap_or_default(),
        success_before_passing: fields.number("successbeforepassing")?.unwrap_or_default(),
        failures_before_warning: fields.number("failuresbeforewarning")?.unwrap_or_default(),
        failures_before_critical: fields.number("failuresbeforecritical")?.unwrap_or_default(),
    };
    check::validate_expectations(&definition)
        .map_err(|error| DefinitionError::invalid(format!("Invalid check: {error}")))?;
    Ok(definition)
}

/// Refuses a tag for a check of the node, whose `service_id` is empty.
pub fn validate_tag(definition: &CheckDefinition, service_id: &str) -> Result<(), DefinitionError> {
    if definition.tag.is_empty() || !service_id.is_empty() {
        return Ok(());
    }
    let tag = definition.tag.as_str();
    Err(DefinitionError::invalid(format!("Invalid check: a node cannot have the Tag {tag:?} (add a ServiceID)")))
}

fn validate_check(check: &UnvalidatedCheck, bad_status: &str) -> Result<(), DefinitionError> {
    let UnvalidatedCheck { registration: CheckRegistration { id, name, notes, definition, .. }, .. } = check;
    sizes::check_definition(id, name, notes, definition)
        .map_err(|error| DefinitionError::invalid(error.to_string()))?;

    let invalid = |what| Err(DefinitionError::invalid(format!("Invalid check: {what}")));
    if !definition.interval.is_zero() && !definition.ttl.is_zero() {
        return invalid("Interval and TTL cannot both be specified");
    }
    check::kind(definition).validate(definition).or_else(invalid)?;
    if !check.status.is_empty() && Status::parse(&check.status).is_none() {
        return Err(DefinitionError::invalid(bad_status));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::*;

    #[test]
    fn a_service_is_read_in_any_spelling_and_completed() {
        let bodies = [
            json!({"Name": "web", "Address": "10.0.0.9", "Port": 80, "EnableTagOverride": true, "Tags": ["a"],
                   "Check": {"HTTP": "http://x/", "Interval": "10s", "DeregisterCriticalServiceAfter": "90m"}}),
            json!({"name": "web", "address": "10.0.0.9", "port": 80, "enable_tag_override": true, "tags": ["a"],
                   "check": {"http": "http://x/", "interval": "10s", "deregister_critical_service_after": "90m"}}),
        ];
        for body in bodies {
            let read = ServiceDefinition::from_file(&body).unwrap();
            assert_eq!(read, ServiceDefinition::from_json(&body).unwrap());
            assert_eq!(&*read.service.id, "web");
            assert!(read.service.enable_tag_override);
            assert_eq!(read.service.weights, Weights { passing: 1, warning: 1 });
            let address = ServiceAddress { address: "10.0.0.9".into(), port: 80 };
            assert_eq!(read.service.tagged_addresses["lan_ipv4"], address);
            assert_eq!(read.service.tagged_addresses["wan_ipv4"], address);
            let check = &read.checks[0];
            assert_eq!((&*check.id, &*check.name, &*check.service_id), ("service:web", "Service 'web' check", "web"));
            assert_eq!(check.definition.deregister_critical_service_after, Duration::from_secs(5400));
        }
    }

    #[test]
    fn checks_without_an_id_are_numbered() {
        let body = json!({"Name": "api", "ID": "api-1", "Checks": [
            {"Name": "ttl", "CheckID": "api-ttl", "TTL": "60s"}, {"TTL": "60s", "Status": "passing"}]});
        let checks = ServiceDefinition::from_json(&body).unwrap().checks;
        assert_eq!(checks.iter().map(|c| &*c.id).collect::<Vec<_>>(), ["api-ttl", "service:api-1:2"]);
        assert_eq!(checks[1].name, "Service 'api' check");
        assert_eq!(checks[1].status, Some(Status::Passing));
    }

    #[test]
    fn a_single_check_comes_first_in_a_body_and_last_in_a_file() {
        let service =
            json!({"name": "a", "check": {"tcp": "127.0.0.1:1", "interval": "10s"}, "checks": [{"ttl": "10s"}]});
        let first = |read: Result<ServiceDefinition, DefinitionError>| {
            let check = read.unwrap().checks.remove(0);
            (check.id.to_string(), check.definition.tcp.is_empty())
        };
        assert_eq!(first(ServiceDefinition::from_json(&service)), ("service:a:1".into(), false));
        assert_eq!(first(ServiceDefinition::from_file(&service)), ("service:a:1".into(), true));
    }

    #[test]
    fn an_empty_check_object_is_no_check() {
        for (body, checks) in [
            (json!({"Name": "a", "Check": {}}), Some(0)),
            (json!({"Name": "a", "Check": null, "Checks": null}), Some(0)),
            (json!({"Name": "a", "Check": {"TTL": null, "HTTP": "", "Interval": "0s", "Timeout": 0}}), Some(0)),
            (json!({"Name": "a", "Check": {"Header": {}, "ScriptArgs": [], "TLSSkipVerify": false}}), Some(0)),
            (json!({"Name": "a", "Check": {}, "Checks": [{"TTL": "10s"}]}), Some(1)),
            (json!({"Name": "a", "Check": {"Name": "c"}}), None),
            (json!({"Name": "a", "Check": {"Status": "passing"}}), None),
            (json!({"Name": "a", "Check": {"Notes": "n"}}), None),
            (json!({"Name": "a", "Checks": [{}]}), None),
            (json!({"Name": "a", "Check": null, "Checks": [{}]}), None),
        ] {
            let read = ServiceDefinition::from_json(&body).map(|read| read.checks.len());
            assert_eq!(read.ok(), checks, "{body}");
        }
        assert!(ServiceDefinition::from_file(&json!({"name": "a", "check": {}})).is_err());
    }

    #[test]
    fn unknown_fields_of_a_body_are_refused_by_name() {
        let refused = |error: DefinitionError| (error.is_decoding(), error.explain());
        for (body, message) in [
            (json!({"Name": "a", "Cheks": []}), r#"unknown field "Cheks" (did you mean "checks"?)"#),
            (json!({"Name": "a", "Weights": {"Pasing": 1}}), r#"unknown field "Pasing" (did you mean "passing"?)"#),
            (
                json!({"Name": "a", "Check": {"TTL": "1s", "DeregisterCriticalAfter": "1m"}}),
                r#"check 1: unknown field "DeregisterCriticalAfter" (remove it)"#,
            ),
        ] {
            let error = ServiceDefinition::from_json(&body).unwrap_err();
            assert_eq!(refused(error), (true, message.to_string()), "{body}");
        }
        for later in [
            json!({"Name": "a", "Namespace": "", "Partition": "default", "Locality": {"Region": "r"}, "Ports": []}),
            json!({"Name": "a", "Kind": "", "Proxy": null, "Connect": {}, "SocketPath": ""}),
            json!({"Name": "a", "Check": {"TCP": "127.0.0.1:1", "Interval": "1s", "TCPUseTLS": false, "ProxyHTTP": ""}}),
            json!({"Name": "a", "SomethingNew": null}),
        ] {
            assert!(ServiceDefinition::from_json(&later).is_ok(), "{later}");
        }
        let check = CheckRegistration::from_json(&json!({"Name": "c", "TTL": "1s", "Stat": "passing"}));
        assert_eq!(refused(check.unwrap_err()), (true, r#"unknown field "Stat" (remove it)"#.into()));
    }

    #[test]
    fn a_number_in_a_body_is_nanoseconds() {
        let check = CheckRegistration::from_json(&json!({"Name": "c", "TTL": 1_500_000_000_u64})).unwrap();
        assert_eq!(check.definition.ttl, Duration::from_millis(1500));
        assert_eq!((&*check.id, check.status), ("c", None));
    }

    #[test]
    fn a_bad_body_is_answered_in_consuls_words() {
        for (body, message) in [
            (json!({"Port": 1}), "Missing service name"),
            (json!({"Name": "x", "Check": {"Interval": "10s"}}), "Invalid check: TTL must be > 0 for TTL checks"),
            (
                json!({"Name": "x", "Check": {"HTTP": "http://127.0.0.1:1/"}}),
                "Invalid check: Interval must be > 0 for Script, HTTP, H2PING, or TCP checks",
            ),
            (
                json!({"Name": "x", "Check": {"TCP": "127.0.0.1:1", "Interval": "nonsense"}}),
                "time: invalid duration \"nonsense\"",
            ),
            (
                json!({"Name": "x", "Weights": {"Passing": -1, "Warning": 0}}),
                "Invalid Weights: Passing must be greater than 0",
            ),
            (
                json!({"Name": "x", "Check": {"TTL": "1s", "Status": "bogus"}}),
                "Status for checks must 'passing', 'warning', 'critical'",
            ),
            (json!({"Name": "x", "Address": "0.0.0.0"}), "Invalid service address"),
            (json!({"Name": "x", "Port": 70_000}), "Port: expected a number in range, found 70000"),
            (json!({"Name": "x", "Tags": "a"}), "Tags: expected a list of strings, found a string"),
            (json!(["x"]), "the definition: expected an object, found a list"),
            (
                json!({"Name": "x", "Checks": [{"TTL": "1s", "CheckID": "a"}, {"TTL": "1s", "CheckID": "A"}]}),
                "Invalid check: duplicate ID \"A\"",
            ),
            (
                json!({"Name": "x", "Meta": {"a b": "c"}}),
                "Invalid Service Meta: Couldn't load metadata pair ('a b', 'c'): Key contains invalid characters",
            ),
        ] {
            assert_eq!(ServiceDefinition::from_json(&body).unwrap_err().to_string(), message, "{body}");
        }
        for (body, message) in [
            (json!({"TTL": "10s"}), "Missing check name"),
            (json!({"Name": "x", "TTL": "10s", "Status": "bogus"}), "Bad check status"),
            (
                json!({"Name": "x", "TTL": "10s", "Tag": "primary"}),
                "Invalid check: a node cannot have the Tag \"primary\" (add a ServiceID)",
            ),
            (
                json!({"Name": "x", "TTL": "1s", "Interval": "1s"}),
                "Invalid check: Interval and TTL cannot both be specified",
            ),
        ] {
            assert_eq!(CheckRegistration::from_json(&body).unwrap_err().to_string(), message, "{body}");
        }
    }

    #[test]
    fn an_expectation_that_cannot_be_met_is_refused() {
        for (mut check, message) in [
            (
                json!({"HTTP": "", "TCP": "a:1", "ExpectStatus": [200]}),
                "need an HTTP check, and this is of the kind tcp",
            ),
            (json!({"Args": ["true"], "ExpectBody": "UP"}), "need an HTTP check, and this is of the kind script"),
            (json!({"ExpectStatus": [200, 20]}), "ExpectStatus has 20, which is no final status code"),
            (json!({"ExpectStatus": [70_000]}), "ExpectStatus: expected a number in range, found 70000"),
            (json!({"ExpectStatus": 200}), "ExpectStatus: expected a list of numbers, found 200"),
            (json!({"ExpectBody": "UP", "Method": "HEAD"}), "the response to HEAD has no body"),
            (json!({"ExpectBody": "(UP"}), "ExpectBody \"(UP\" is no valid regular expression: unclosed group"),
            (json!({"ExpectBody": "(a{1000}){1000}"}), "exceeds size limit"),
            (json!({"ExpectBody": "a".repeat(9000)}), "ExpectBody has 9000 bytes (at most 8192)"),
        ] {
            check.as_object_mut().unwrap().entry("HTTP").or_insert("http://a/".into());
            check["Interval"] = "1s".into();
            let error = ServiceDefinition::from_json(&json!({"Name": "x", "Check": check})).unwrap_err().to_string();
            assert!(error.contains(message), "{error}");
        }
    }

    #[test]
    fn a_bad_stanza_is_explained_with_its_place() {
        for (stanza, message) in [
            (
                json!({"name": "hello", "check": {"tcp": "127.0.0.1:1", "interval": "10"}}),
                r#"service "hello": check 1: interval: time: missing unit in duration "10" (try "10s")"#,
            ),
            (
                json!({"name": "hello", "checks": [{"ttl": "1s"}, {"ttl": 10}]}),
                r#"service "hello": check 2: ttl: time: missing unit in duration "10" (try "10s")"#,
            ),
            (
                json!({"name": "a", "3c9e770f-aaaa-4bbb-8ccc-0123456789ab": 1}),
                r#"service "a": unknown key "..." (remove it)"#,
            ),
            (json!({"name": "hello", "prot": 1}), r#"service "hello": unknown key "prot" (did you mean "port"?)"#),
            (
                json!({"name": "hello", "check": {"ttl": "1s", "Timeuot": "1s"}}),
                r#"service "hello": check 1: unknown key "Timeuot" (did you mean "timeout"?)"#,
            ),
        ] {
            assert_eq!(ServiceDefinition::from_file(&stanza).unwrap_err().explain(), message);
        }
    }
}
