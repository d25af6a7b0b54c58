//! Policies with rules that have no effect, or that this agent or an older one cannot parse.
//!
//! For a policy that it cannot parse, release 0.2.0 denies all names except those that the token's other policies list. It can therefore miss a denial,
//! and no such policy is written while that release may read it.

use lictor_acl::{FlawKind, Level, Resource, Rights, Rules, flaws};
use lictor_base::text::beginning;
use lictor_consul_json::BodyError;
use lictor_doctor::{Severity, Symptom, SymptomKind};
use lictor_gossip::{MemberStatus, Pool, tags};
use lictor_reads::Mode;
use lictor_registry::{level::Feature, model::Policy, state::State};

use crate::{Context, Failure, params::switch, route::Request};

const PORTABLE: &str =
    "valid HCL or JSON with lower-case levels, a label on each block, line feeds, and no empty values";
/// Maximum length of a finding's summary, in bytes. It may quote the rules.
const SUMMARY_MAX: usize = 512;

/// Refuses new rules that do not mean what they say. A stored policy keeps its rules when its other fields change.
pub(super) async fn check_rules(context: &Context, request: &Request, policy: &Policy) -> Result<(), Failure> {
    let is_verbatim = switch(&request.query, "verbatim")?;
    let Err(failure) = check_meaning(&policy.rules, is_verbatim) else { return check_portable(context, policy).await };

    context.reads.ensure(Mode::Leader).await?;
    let is_unchanged = context.reader.load().access_policy(policy.id).is_some_and(|old| old.rules == policy.rules);
    if is_unchanged { Ok(()) } else { Err(failure) }
}

/// The mirror writes verbatim, because it copies the policies that another registry has stored.
fn check_meaning(rules: &str, is_verbatim: bool) -> Result<(), Failure> {
    let is_refused = |kind| match kind {
        FlawKind::Mistake => !is_verbatim,
        FlawKind::Tenant => true,
        FlawKind::Sentinel => false,
    };
    if let Some(flaw) = flaws(rules).iter().find(|flaw| is_refused(flaw.kind)) {
        return Err(Failure::BadRequest(format!("Failed to parse ACL rules: {flaw}")));
    }
    Rules::parse(rules).map(drop).map_err(|error| BodyError::Rejected(error.to_string()).into())
}

/// Refuses a policy that an older agent would misread, now or after a rollback.
async fn check_portable(context: &Context, policy: &Policy) -> Result<(), Failure> {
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

/// A symptom for each stored policy that some agent cannot parse, or that has flaws. The policies' names require `acl:read`.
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
            (Ok(_), _) => return flaw_symptom(policy),
        };
        let summary = format!("The policy {:?} {problem}", policy.name);
        Some(Symptom::error(SymptomKind::Policy, beginning(&summary, SUMMARY_MAX), &remedy))
    };

    let symptoms = Vec::from_iter(state.access_policies().filter_map(|policy| symptom(policy)));
    if rights.allow(Resource::Acl, Level::Read, "") {
        return symptoms;
    }
    let remedy = "Ask with acl:read to see their names";
    let unnamed = |symptom: &Symptom| match symptom.severity {
        Severity::Error => Symptom::error(SymptomKind::Policy, "Policies cannot be parsed", remedy),
        _ => Symptom::warning(SymptomKind::Policy, "Policies have rules without effect", remedy),
    };
    Vec::from_iter(symptoms.iter().max_by_key(|symptom| symptom.severity == Severity::Error).map(unnamed))
}

fn flaw_symptom(policy: &Policy) -> Option<Symptom> {
    let flaws = Vec::from_iter(flaws(&policy.rules).iter().map(ToString::to_string));
    if flaws.is_empty() {
        return None;
    }
    let summary = format!("The policy {:?} has rules without effect: {}", policy.name, flaws.join("; "));
    let remedy = "Correct its rules with `lictor acl policy update`";
    Some(Symptom::warning(SymptomKind::Policy, beginning(&summary, SUMMARY_MAX), remedy))
}

/// The name of a member of either pool whose release knows only the portable spellings.
fn older_agent(context: &Context) -> Option<String> {
    let releases: Vec<_> = Feature::PolicySpellings.level().earlier_releases().collect();
    let members = std::iter::once(&context.members).chain(&context.wan).flat_map(Pool::members);
    let mut present = members.filter(|member| matches!(member.status, MemberStatus::Alive | MemberStatus::Failed));
    present.find(|member| releases.contains(&tags::own_version(member))).map(|member| member.name.to_string())
}
