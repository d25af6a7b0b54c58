//! Decides whether a host gets a name, and ends what the former host of that name had.

use std::sync::Arc;

use lictor_base::{path_names::fits_in_path, text::beginning, time::Time};
use smol_str::SmolStr;

use super::HostError;
use crate::{
    command::{Applicant, HostClaim, Refusal},
    model::{
        AGENTLESS_NODE, AccessToken, Host, HostId, HostStatus, HostToken, Invitee, Key, MIRRORED_SERF_HEALTH, Node,
        SERF_HEALTH, Status,
    },
    state::{State, apply::Changes, replay::Rule},
};

/// The limit of `node_name`.
pub(super) const MAX_NAME_BYTES: usize = 128;
/// How long an admitted host keeps its name before its node is in the catalog.
pub(super) const RESERVATION_MS: u64 = 60_000;

/// What becomes of the catalog's node with the name of an admitted host.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Admission {
    /// The host continues it, if there is one.
    Continues,
    /// It is removed, because the host would adopt the services of another one.
    Replaces,
}

/// Checks that a host may have this name.
///
/// # Errors
/// No agent or no URL can have it, or it is another spelling of a name in ASCII, such as one with the Kelvin sign for `K`.
pub fn check_host_name(name: &str) -> Result<(), HostError> {
    let key = Key::new(name);
    let is_printable = name.chars().all(|c| c == ' ' || !(c.is_control() || c.is_whitespace()));
    let is_well_formed = is_printable && name == name.trim() && (1..=MAX_NAME_BYTES).contains(&name.len());
    let imitates_ascii = key.as_str().is_ascii() && !name.is_ascii();
    if !is_well_formed || !fits_in_path(name) || imitates_ascii || key.as_str() == AGENTLESS_NODE {
        return Err(HostError::InvalidName(beginning(name, MAX_NAME_BYTES).to_string().into()));
    }
    Ok(())
}

impl State {
    pub(super) fn admit_host(&mut self, claim: &HostClaim, changes: &mut Changes) -> Result<(), Refusal> {
        let Applicant { name, node_id, address, .. } = &claim.applicant;
        let admission = self.check_claim(claim, changes.time)?;
        claim.tokens().try_for_each(|(_, token)| self.check_new_token(token))?;

        // The clock of a new leader may be behind.
        let earliest = self.hosts_named(name).next().map_or(0, |latest| latest.id.admitted.0.saturating_add(1));
        let id = HostId { name: name.clone(), admitted: changes.time.max(Time(earliest)) };

        if admission == Admission::Replaces {
            self.deregister_node(name, changes);
        }
        if let Some(renamed) = self.other_host_with_id(name, *node_id).cloned() {
            if self.node_ending_with(&renamed).is_some() {
                self.deregister_node(&renamed.id.name, changes);
            }
            self.end_host(&renamed, HostStatus::Replaced(changes.time), changes);
        }
        if let Some(former) = self.current_host(name).cloned() {
            self.succeed(&former, claim, changes);
        }

        claim.tokens().for_each(|(_, token)| self.create_token(token.clone(), changes));
        self.hosts.put(Arc::new(Host {
            id,
            node_id: *node_id,
            invitation: claim.invitation,
            address: *address,
            tokens: claim.tokens().map(|(purpose, token)| HostToken::new(purpose, token)).collect(),
            status: HostStatus::Expected,
            node_address: SmolStr::default(),
        }));
        Ok(())
    }

    /// Ends the `former` host of the claimed name. It leaves no record if the applicant is that host.
    fn succeed(&mut self, former: &Host, claim: &HostClaim, changes: &mut Changes) {
        let applicant = &claim.applicant;
        let is_same_host = if self.predates(Rule::ExplicitClaims) {
            applicant.claims_to_be(former)
        } else {
            applicant.proves_to_be(former) || repeats_admission(claim, former)
        };
        if is_same_host {
            return self.delete_tokens(former, changes);
        }
        // An ID that the applicant takes over must not count as ended.
        let node_id = former.node_id.filter(|id| applicant.node_id != Some(*id));
        self.end_host(&Host { node_id, ..former.clone() }, HostStatus::Replaced(changes.time), changes);
    }

    /// Checks a claim before it is proposed: an agent may repeat a refused one, which must not fill the log.
    pub fn check_admission(&self, claim: &HostClaim, now: Time) -> Result<(), HostError> {
        self.check_claim(claim, now).map(drop)
    }

    fn check_claim(&self, claim: &HostClaim, now: Time) -> Result<Admission, HostError> {
        let applicant = &claim.applicant;
        let name = &applicant.name;
        let invitation = self.check_invitation(claim, now)?;
        check_host_name(name)?;
        self.check_not_ended(applicant, invitation.map(|token| token.created))?;
        if self.is_server(name) {
            return Err(HostError::NameOfServer(name.clone()));
        }
        // Only the host itself takes its ID to another name.
        if let Some(other) = self.other_host_with_id(name, applicant.node_id)
            && !applicant.proves_to_be(other)
        {
            return Err(HostError::IdOfHost(other.id.name.clone()));
        }

        let in_use = || HostError::NameInUse(name.clone());
        let is_general = invitation.is_some_and(|token| token.invitee == Some(Invitee::AnyNewNode));
        if let Some(holder) = self.current_host(name) {
            if applicant.proves_to_be(holder) || repeats_admission(claim, holder) {
                return Ok(Admission::Continues);
            }
            // Only another invitation for this very name shows that the operator wants another host.
            if is_reserved(holder, now) && (is_general || holder.invitation == claim.invitation) {
                return Err(in_use());
            }
            // An introduced agent tries again, so it can wait until a dead predecessor has failed.
            let is_elsewhere = holder.address.is_some() && holder.address != applicant.address;
            if invitation.is_none() && is_elsewhere && self.is_alive(name) {
                return Err(in_use());
            }
        }
        if is_general { self.general_admission(applicant).ok_or_else(in_use) } else { Ok(Admission::Continues) }
    }

    /// Returns `None` for an introduction.
    fn check_invitation(&self, claim: &HostClaim, now: Time) -> Result<Option<&AccessToken>, HostError> {
        let Some(accessor) = claim.invitation else { return Ok(None) };
        let token = self.access_token(accessor).filter(|own| own.is_valid_at(now)).ok_or(HostError::NoInvitation)?;
        match &token.invitee {
            None => Err(HostError::NoInvitation),
            Some(Invitee::Node(invited)) if invited.key() != claim.applicant.name.key() => {
                Err(HostError::OtherInvitee(invited.clone()))
            }
            Some(_) => Ok(Some(token)),
        }
    }

    /// Checks that an agent is no host that has ended, or that it was `invited` after that.
    ///
    /// # Errors
    /// [`HostError::Removed`] or [`HostError::Replaced`].
    pub fn check_not_ended(&self, applicant: &Applicant, invited: Option<Time>) -> Result<(), HostError> {
        let records = || self.hosts_named(&applicant.name);
        // Its successor may have the same node ID.
        let proven = records().find(|host| !self.predates(Rule::ExplicitClaims) && applicant.proves_to_be(host));
        let latest = proven.or_else(|| records().find(|host| applicant.claims_to_be(host)));
        let applies = |end: Time| invited.is_none_or(|invited| invited <= end);
        match latest.map(|host| host.status) {
            Some(HostStatus::Removed(end)) if applies(end) => Err(HostError::Removed(applicant.name.clone())),
            Some(HostStatus::Replaced(end)) if applies(end) => Err(HostError::Replaced(applicant.name.clone())),
            _ => Ok(()),
        }
    }

    /// How any invited host may take a name; `None` if it is in use.
    fn general_admission(&self, applicant: &Applicant) -> Option<Admission> {
        let name = &applicant.name;
        let Some(node) = self.node(name) else { return Some(Admission::Continues) };
        let is_member = self.node_check(name, SERF_HEALTH).is_some();
        match self.current_host(name) {
            None if is_member && self.is_unregistered(node) => Some(Admission::Continues),
            Some(_) if is_member && !self.is_alive(name) => Some(Admission::Replaces),
            // The mirror would write a removed node again. An agent adopts none of its copies.
            _ if !is_member && self.is_changing_over(node, applicant) => Some(Admission::Continues),
            _ => None,
        }
    }

    /// Whether the node is the mirror's copy of a host whose agent of Consul the applicant replaces.
    fn is_changing_over(&self, node: &Node, applicant: &Applicant) -> bool {
        let Some(check) = self.node_check(&node.name, MIRRORED_SERF_HEALTH) else { return false };
        // The sidecar starts before Consul has noticed the end of its agent.
        let is_same_machine = applicant.address.is_some_and(|address| node.address.parse() == Ok(address));
        is_same_machine || check.status == Status::Critical
    }

    /// Whether only gossip has added this member to the catalog, as in a rebuilt cluster. Every agent adds tagged addresses.
    pub fn is_unregistered(&self, member: &Node) -> bool {
        member.tagged_addresses.is_empty() && self.node_services(&member.name).next().is_none()
    }
}

/// Whether the holder asks again, because it has not received the response.
fn repeats_admission(claim: &HostClaim, holder: &Host) -> bool {
    let Applicant { node_id, address, .. } = claim.applicant;
    holder.status == HostStatus::Expected
        && (holder.invitation, holder.node_id, holder.address) == (claim.invitation, node_id, address)
}

fn is_reserved(holder: &Host, now: Time) -> bool {
    holder.status == HostStatus::Expected && now.0.saturating_sub(holder.id.admitted.0) < RESERVATION_MS
}
