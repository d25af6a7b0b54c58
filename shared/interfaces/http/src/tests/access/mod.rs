//! Tokens, logins, and the permissions that routes require.

mod acl;
mod blocked;
mod guards;
mod issuers;
pub(super) mod login;
mod reach;
mod rights;
mod spellings;

use super::*;
