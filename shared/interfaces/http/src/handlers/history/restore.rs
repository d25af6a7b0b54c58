//! Brings keys back to an earlier point, one page for each request, with ordinary writes.
//!
//! Each write requires the modify index that its key had when the page was planned. So a key written or locked since
//! then stays unchanged. The writes go in small transactions, between which other clients get their turn.
//! Repeating a restore is harmless. With `plan`, all pages are planned at the index of an earlier dry run.

use std::collections::HashSet;

use lictor_acl::{Denial, Level, Resource};
use lictor_base::query::Query;
use lictor_reads::Mode;
use lictor_registry::{
    command::{Command, KeyCommand, KeyEntry, Operation, Outcome},
    model::{Index, timeline::Cause},
    state::{AllKeys, GapReason, KeyDifference, Point},
};

use super::{
    keys::{page_limits, scope},
    required_point,
};
use crate::{
    Context, Failure,
    answer::Answer,
    cache::written_keys::WrittenKeys,
    json::history::{GapRow, Keys, RestoredRow},
    params::switch,
    remote,
    route::Request,
    scans,
};

/// The most writes in a transaction.
const BATCH_WRITES: usize = 128;
/// A transaction ends after this many bytes of values.
const BATCH_BYTES: usize = 512 << 10;

pub(crate) async fn restore(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let scope = scope(context, request)?;
    let query = &request.query;
    let rights = &request.caller.rights;
    let (to, previewed) = points(query)?;
    let is_dry_run = switch(query, "dry-run")?;

    let may_write = match scope.is_prefix {
        true => rights.allow_all_below(Resource::Key, Level::Write, &scope.key),
        false => rights.allow(Resource::Key, Level::Write, &scope.key),
    };
    if !may_write {
        return Err(Denial::missing(Resource::Key, Level::Write, &scope.key).into());
    }
    if !context.is_server() {
        let answer = remote::fetch_once(context, request).await;
        context.key_copies.invalidate(&WrittenKeys::of_scope(scope));
        return answer;
    }

    context.reads.require(Mode::Leader).await?;
    let plan = scans::run(request.claimant, || {
        let state = context.reader.base_with_keys();
        let to = state.keys_index_at(to)?;
        let planned = previewed.map_or(Ok(state.index()), |point| state.keys_index_at(point))?;
        let mut page = state.key_differences(&scope, (to, planned), page_limits(request, &AllKeys)?)?;
        page.gaps
            .retain(|gap| gap.reason != GapReason::Excluded || !state.is_excluded_prefix_unchanged(&gap.scope.key, to));
        Ok::<_, Failure>((to, planned, page))
    });
    let (to, planned, page) = plan.await?;

    let is_held = |difference: &&KeyDifference| difference.after.as_ref().is_some_and(|row| row.session.is_some());
    let (held, mut writes): (Vec<_>, Vec<_>) = page.rows.iter().partition(is_held);
    let conflicts = if is_dry_run { Vec::new() } else { write_all(context, request, &writes).await? };
    let skipped: HashSet<&str> = conflicts.iter().copied().collect();
    writes.retain(|write| !skipped.contains(write.key.as_str()));

    let conflict =
        if previewed.is_some() { "it has changed since the preview" } else { "it was written during the restore" };
    let gaps = (page.gaps.iter().map(GapRow::from))
        .chain(held.iter().map(|held| GapRow::skipped(&held.key, "locked", "a session holds it")))
        .chain(conflicts.iter().map(|key| GapRow::skipped(key, "conflict", conflict)));
    let page = Keys {
        entries: writes.into_iter().map(RestoredRow::from).collect(),
        next: page.next.as_deref().unwrap_or_default(),
        index: to.0,
        to_index: Some(planned.0),
        gaps: gaps.collect(),
    };
    Ok(request.json_answer(&page))
}

/// The point to go back to, and that of the preview.
fn points(query: &Query) -> Result<(Point, Option<Point>), Failure> {
    let Some(plan) = query.get("plan") else { return Ok((required_point(query, "to")?, None)) };
    if query.has("to") {
        return Err(Failure::BadRequest("Both ?plan and ?to are set: use only one".into()));
    }
    let (to, planned) = plan.split_once('-').unwrap_or_default();
    match (to.parse::<u64>(), planned.parse::<u64>()) {
        (Ok(to), Ok(planned)) if to <= planned => Ok((Point::Index(Index(to)), Some(Point::Index(Index(planned))))),
        _ => {
            Err(Failure::BadRequest(format!("Invalid plan {plan:?}: use Index and ToIndex of a dry run, as in 40-52")))
        }
    }
}

/// Returns the keys that have changed since they were read.
async fn write_all<'a>(
    context: &Context,
    request: &Request,
    writes: &[&'a KeyDifference],
) -> Result<Vec<&'a str>, Failure> {
    let mut rest = writes;
    let mut batch = Vec::new();
    let mut conflicts = Vec::new();
    loop {
        if batch.is_empty() {
            batch = take_batch(&mut rest).to_vec();
        }
        if batch.is_empty() {
            return Ok(conflicts);
        }

        let transaction = Command::Transaction(batch.iter().copied().map(operation).collect());
        match context.propose_for(Cause::KeyRestore, request, transaction).await?.outcome {
            Outcome::Aborted(errors) => {
                conflicts.extend(errors.iter().rev().map(|error| batch.remove(error.place as usize).key.as_str()));
            }
            Outcome::Refused(refusal) => return Err(refusal.into()),
            _ => batch.clear(),
        }
    }
}

/// Splits the writes for one transaction off the beginning.
fn take_batch<'w, 'a>(writes: &mut &'w [&'a KeyDifference]) -> &'w [&'a KeyDifference] {
    let mut bytes = 0;
    let batch = writes.iter().take(BATCH_WRITES).take_while(|write| {
        let has_room = bytes < BATCH_BYTES;
        bytes += write.before.as_ref().map_or(0, |row| row.value.len());
        has_room
    });
    writes.split_off(..batch.count()).unwrap_or_default()
}

fn operation(KeyDifference { key, before, after }: &KeyDifference) -> Operation {
    let key = key.clone();
    let present = after.as_ref().map_or(Index(0), |row| row.modify_index);
    Operation::Key(match before {
        Some(row) => KeyCommand::Cas(KeyEntry { key, value: row.value.clone(), flags: row.flags }, present),
        None => KeyCommand::DeleteCas(key, present),
    })
}
