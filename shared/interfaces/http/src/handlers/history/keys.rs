//! The versions of keys. Seeing that a key has changed requires `key:read`. An earlier value requires `key:write`,
//! because a caller that may only read a key today was perhaps never meant to see its earlier values.

use lictor_acl::{Level, Resource, Rights};
use lictor_consul_json::kv::KeyRow;
use lictor_registry::{
    command::{Command, TimelineCommand},
    model::timeline::{Log, Past, Place, Scope},
    state::{PageLimits, VisibleKeys},
};

use super::{PAGE_BYTES, Paging, answer, limit, point, required_point};
use crate::{
    Context, Failure,
    answer::Answer,
    handlers::kv,
    json::history::{Changes, DifferenceRow, KeyChangeRow, Keys},
    params::switch,
    read::Rows,
    route::Request,
};

/// The key or the prefix in the path. Fails for another datacenter.
pub(super) fn scope(context: &Context, request: &Request) -> Result<Scope, Failure> {
    context.require_local_datacenter(request)?;
    Ok(match switch(&request.query, "recurse")? {
        true => Scope::prefix(request.parameter.as_str()),
        false => Scope::key(kv::name(request)?),
    })
}

/// The scope of a request for earlier values. Of a prefix, the keys that the caller may not write are left out.
fn scope_of_values(context: &Context, request: &Request) -> Result<Scope, Failure> {
    let scope = scope(context, request)?;
    let rights = &request.caller.rights;
    match scope.is_prefix {
        true => kv::require_read(context, request, true, rights)?,
        false => rights.require(Resource::Key, Level::Write, &scope.key)?,
    }
    Ok(scope)
}

/// The requested page of keys.
pub(super) fn page_limits<'a>(request: &'a Request, visible: &'a dyn VisibleKeys) -> Result<PageLimits<'a>, Failure> {
    let after = request.query.filled("after");
    let keys = limit(&request.query, 1000)?;
    Ok(PageLimits { after, keys, bytes: PAGE_BYTES, visible })
}

/// The keys for which a caller has a level of access.
struct Granted<'a> {
    rights: &'a Rights,
    level: Level,
}

impl VisibleKeys for Granted<'_> {
    fn has(&self, key: &str) -> bool {
        self.rights.allow(Resource::Key, self.level, key)
    }

    fn parts_of(&self, scope: &Scope) -> Vec<Scope> {
        self.rights.granted_keys(self.level, scope)
    }
}

/// The keys that the caller may see. Marks the response if these are not all of the scope.
fn visibility<'a>(rows: &'a Rows, level: Level, scope: &Scope) -> Granted<'a> {
    rows.record_visibility(!scope.is_prefix || rows.rights().allow_all_below(Resource::Key, level, &scope.key));
    Granted { rights: rows.rights(), level }
}

fn sees_any(request: &Request, level: Level, scope: &Scope) -> bool {
    request.caller.rights.allow_any_below(Resource::Key, level, &scope.key)
}

pub(crate) async fn changes(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let scope = scope(context, request)?;
    let paging = Paging::parse(&request.query)?;
    kv::require_read(context, request, scope.is_prefix, &request.caller.rights)?;
    let sees_any = sees_any(request, Level::Read, &scope);

    answer(context, request, sees_any, |state, rows| {
        let after = paging.after(state, Log::Versions)?;
        let visible = visibility(rows, Level::Read, &scope);
        let entries = sees_any.then(|| state.key_changes(&scope, paging.from, after)).into_iter().flatten();
        let entries = entries.filter(|entry| entry.version().is_some_and(|version| visible.has(&version.key)));
        let (entries, next) = paging.take(entries, |entry| match entry.version().map(|version| &version.former) {
            Some(Past::Row(row)) => row.value.len(),
            _ => 0,
        });

        let gaps = if paging.from == Place::END { state.gaps(&scope, after, &visible) } else { Vec::new() };
        let entries =
            entries.iter().filter_map(|entry| Some(KeyChangeRow::new(&entry.stamp, entry.version()?, rows.rights())));
        let head = state.timeline();
        let page = Changes {
            entries: entries.collect(),
            next,
            index: state.index().0,
            complete_since: head.forgotten[Log::Versions as usize].max(head.restored).into(),
            gaps: gaps.iter().map(Into::into).collect(),
        };
        Ok(rows.value(&page).into())
    })
    .await
}

pub(crate) async fn values(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let scope = scope_of_values(context, request)?;
    let at = required_point(&request.query, "at")?;

    answer(context, request, sees_any(request, Level::Write, &scope), |state, rows| {
        let at = state.keys_index_at(at)?;
        let visible = visibility(rows, Level::Write, &scope);
        let page = state.keys_at(&scope, at, page_limits(request, &visible)?)?;
        let page = Keys {
            entries: page.rows.iter().map(|row| KeyRow::new(row)).collect(),
            next: page.next.as_deref().unwrap_or_default(),
            index: at.0,
            to_index: None,
            gaps: page.gaps.iter().map(Into::into).collect(),
        };
        Ok(rows.value(&page).into())
    })
    .await
}

pub(crate) async fn differences(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let scope = scope_of_values(context, request)?;
    let from = required_point(&request.query, "from")?;
    let to = point(&request.query, "to")?;

    answer(context, request, sees_any(request, Level::Write, &scope), |state, rows| {
        let from = state.keys_index_at(from)?;
        let to = to.map_or(Ok(state.index()), |to| state.keys_index_at(to))?;
        if from > to {
            return Err(Failure::BadRequest(format!("from (index {from}) is later than to (index {to}): swap them")));
        }
        let visible = visibility(rows, Level::Write, &scope);
        let page = state.key_differences(&scope, (from, to), page_limits(request, &visible)?)?;
        let page = Keys {
            entries: page.rows.iter().map(DifferenceRow::from).collect(),
            next: page.next.as_deref().unwrap_or_default(),
            index: from.0,
            to_index: Some(to.0),
            gaps: page.gaps.iter().map(Into::into).collect(),
        };
        Ok(rows.value(&page).into())
    })
    .await
}

pub(crate) async fn purge(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.write(request, Command::Timeline(TimelineCommand::Purge(scope(context, request)?))).await
}
