//! Policies that this agent or an older one cannot parse.
//!
//! For such a policy, release 0.2.0 denies all names except those that the token's other policies list. It can therefore miss a denial,
//! and no such policy is written while that release may read it.

use lictor_acl::{Level, Resource, Rights, Rules};
use lictor_base::text::beginning;
use lictor_doctor::{Symptom, SymptomKind};
use lictor_gossip::{MemberStatus, Pool, tags};
use lictor_registry::{level::Feature, model::Policy, state::State};

use crate::{Context, Failure};

const PORTABLE: &str =
    "valid HCL or JSON with lower-case levels, a label on each block, line feeds, and no empty values";
/// Maximum length of a finding's summary, in bytes. It may quote the rules.
const SUMMARY_MAX: usize = 512;

/// Refuses a policy that an older agent would misread, now or after a rollback.
pub(super) async fn check_portable(context: &Context, policy: &Policy) -> Result<(), Failure> {
    if Rules::is_portable(&policy.rules) {
        return Ok(());
    }
    // A new cluster gets its level before its settings for autopilot.
    let is_set_up = context.reader.load().autopilot().is_some();
    let reader = match older_agent(context) {
        Some(name) => format!("which {name} runs"),
        None if is_set_up && context.lacks(Feature::PolicySpellings).await => "to which the servers can return".into(),
        None => return Ok(()),
    };
    Err(Failure::Rejected(format!(
        "The previous release, {reader}, cannot parse these ACL rules: finish the upgrade, or write {PORTABLE}"
    )))
}

/// A symptom for each stored policy that some agent cannot parse. The policies' names require `acl:read`.
pub(crate) fn unparsable_policies(context: &Context, state: &State, rights: &Rights) -> Vec<Symptom> {
    let older = older_agent(context);
    let symptom = |policy: &Policy| {
        let (problem, remedy) = match (Rules::of_stored(&policy.rules), &older) {
            (Err(error), _) => (
                format!("denies its tokens everything. {error}"),
                "Correct its rules with `lictor acl policy update`".into(),
            ),
            (Ok(_), Some(name)) if !Rules::is_portable(&policy.rules) => (
                format!("cannot be parsed by older agents, such as {name}"),
                format!("Upgrade them, or write {PORTABLE}"),
            ),
            (Ok(_), _) => return None,
        };
        let summary = format!("The policy {:?} {problem}", policy.name);
        Some(Symptom::error(SymptomKind::Policy, beginning(&summary, SUMMARY_MAX), &remedy))
    };

    let mut symptoms = state.access_policies().filter_map(|policy| symptom(policy));
    if rights.allow(Resource::Acl, Level::Read, "") {
        return symptoms.collect();
    }
    let unnamed =
        Symptom::error(SymptomKind::Policy, "Policies cannot be parsed", "Ask with acl:read to see their names");
    Vec::from_iter(symptoms.next().map(|_| unnamed))
}

/// The name of a member of either pool whose release knows only the portable spellings.
fn older_agent(context: &Context) -> Option<String> {
    let releases: Vec<_> = Feature::PolicySpellings.level().earlier_releases().collect();
    let members = std::iter::once(&context.members).chain(&context.wan).flat_map(Pool::members);
    let mut present = members.filter(|member| matches!(member.status, MemberStatus::Alive | MemberStatus::Failed));
    present.find(|member| releases.contains(&tags::own_version(member))).map(|member| member.name.to_string())
}
