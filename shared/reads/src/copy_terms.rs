//! Tells a node that keeps a copy of a response with which permissions the server has made it. The node cannot know: the token
//! may have changed a moment ago, and another datacenter has its own settings.

use http::{HeaderMap, HeaderName, HeaderValue};
use lictor_acl::{AuthenticatedCaller, Level, Resource, Settings};
use lictor_base::text::hex;

/// The query parameter that asks for the header.
pub const PARAMETER: &str = "lictor-copy";
/// The header: the three fields of [`CopyTerms`], separated by spaces.
pub const HEADER: HeaderName = HeaderName::from_static("x-lictor-copy-terms");

/// The permissions behind a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyTerms {
    /// [`AuthenticatedCaller::sharing_key`] in hexadecimal digits.
    pub caller: String,
    /// Whether the caller may see all instances of the requested service, wherever they are.
    pub sees_all: bool,
    /// Whether the server allows what no rule covers.
    pub allows: bool,
}

impl CopyTerms {
    /// The terms for a request about `name`.
    pub fn new(caller: &AuthenticatedCaller, name: &str, settings: &Settings) -> Self {
        let rights = &caller.rights;
        Self {
            caller: hex(caller.sharing_key()),
            sees_all: rights.allow_all_below(Resource::Node, Level::Read, "")
                && rights.allow(Resource::Service, Level::Read, name),
            allows: !settings.enabled || settings.allows_by_default,
        }
    }

    /// The value of [`HEADER`].
    pub fn header(&self) -> HeaderValue {
        let Self { caller, sees_all, allows } = self;
        HeaderValue::try_from(format!("{caller} {sees_all} {allows}")).expect("letters, digits and spaces")
    }

    /// Removes the terms from the headers of a response.
    pub fn take(headers: &mut HeaderMap) -> Option<Self> {
        let header = headers.remove(HEADER)?;
        let mut fields = header.to_str().ok()?.split(' ');
        let caller = fields.next()?.to_owned();
        Some(Self { caller, sees_all: fields.next()?.parse().ok()?, allows: fields.next()?.parse().ok()? })
    }
}
