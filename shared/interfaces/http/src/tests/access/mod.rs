//! Tokens, logins, and the permissions that routes require.

mod acl;
mod guards;
mod issuers;
mod login;
mod reach;
mod rights;
mod spellings;

use super::*;
