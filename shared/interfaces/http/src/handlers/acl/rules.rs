//! Policies with rules that have no effect, or that cannot be parsed.

use lictor_acl::{FlawKind, Level, Resource, Rights, Rules, flaws};
use lictor_base::text::beginning;
use lictor_consul_json::BodyError;
use lictor_doctor::{Severity, Symptom, SymptomKind};
use lictor_reads::Mode;
use lictor_registry::{model::Policy, state::State};

use crate::{Context, Failure, params::switch, route::Request};

const REMEDY: &str = "Correct its rules with `lictor acl policy update`";
/// Maximum length of a finding's summary, in bytes. It may quote the rules.
const SUMMARY_MAX: usize = 512;

/// Refuses new rules that do not mean what they say. A stored policy keeps its rules when its other fields change.
pub(super) async fn check_rules(context: &Context, request: &Request, policy: &Policy) -> Result<(), Failure> {
    let is_verbatim = switch(&request.query, "verbatim")?;
    let Err(failure) = check_meaning(&policy.rules, is_verbatim) else { return Ok(()) };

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
    let (parsed, flaws) = Rules::parse_with_flaws(rules);
    if let Some(flaw) = flaws.iter().find(|flaw| is_refused(flaw.kind)) {
        return Err(Failure::BadRequest(format!("Failed to parse ACL rules: {flaw}")));
    }
    parsed.map(drop).map_err(|error| BodyError::Rejected(error.to_string()).into())
}

/// A symptom for each stored policy that cannot be parsed, or that has flaws. The policies' names require `acl:read`.
pub(crate) fn policy_symptoms(state: &State, rights: &Rights) -> Vec<Symptom> {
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

fn symptom(policy: &Policy) -> Option<Symptom> {
    if let Err(error) = Rules::of_stored(&policy.rules) {
        let summary = format!("The policy {:?} denies its tokens everything. {error}", policy.name);
        return Some(Symptom::error(SymptomKind::Policy, beginning(&summary, SUMMARY_MAX), REMEDY));
    }

    let flaws = Vec::from_iter(flaws(&policy.rules).iter().map(ToString::to_string));
    if flaws.is_empty() {
        return None;
    }
    let summary = format!("The policy {:?} has rules without effect: {}", policy.name, flaws.join("; "));
    Some(Symptom::warning(SymptomKind::Policy, beginning(&summary, SUMMARY_MAX), REMEDY))
}
