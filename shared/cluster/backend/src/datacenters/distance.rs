//! Sorts the datacenters in the WAN pool by distance from this node.

use std::collections::BTreeMap;

use lictor_base::coordinate::Coordinate;
use lictor_gossip::{Member, MemberStatus, Pool, tags};

/// The names of all datacenters with at least one server that has not left, nearest first. The distance is the
/// median of the estimated round trips to servers with a known coordinate. Datacenters without one come last;
/// equal distances are sorted by name. The missing datacenters follow.
pub fn by_distance(pool: &Pool) -> Vec<String> {
    // Read first, so that a datacenter that returns meanwhile is in one of the lists.
    let mut missing = pool.missing_datacenters();
    let mut all = sorted(&pool.members(), &pool.coordinates(), pool.coordinate(), pool.own().tags.get("dc"));
    missing.retain(|name, _| !all.contains(name));
    all.extend(missing.into_keys());
    all
}

fn sorted(
    members: &[Member],
    coordinates: &[(String, Coordinate)],
    here: Coordinate,
    own: Option<&String>,
) -> Vec<String> {
    let coordinates: BTreeMap<&str, &Coordinate> =
        coordinates.iter().map(|(name, coordinate)| (name.as_str(), coordinate)).collect();
    let mut distances_s: BTreeMap<&str, Vec<f64>> = BTreeMap::new();
    for member in members.iter().filter(|member| member.status != MemberStatus::Left) {
        let Some(datacenter) = tags::datacenter(member) else { continue };
        let distances_s = distances_s.entry(datacenter).or_default();
        distances_s.extend(coordinates.get(member.name.as_str()).map(|there| here.distance_s(there)));
    }
    let mut all: Vec<(f64, &str)> = distances_s
        .into_iter()
        .map(|(name, distances_s)| match own {
            // The own datacenter has distance 0, wherever its other servers are.
            Some(own) if own == name => (0.0, name),
            _ => (median(distances_s), name),
        })
        .collect();
    all.sort_by(|(a_s, a), (b_s, b)| a_s.total_cmp(b_s).then(a.cmp(b)));
    all.into_iter().map(|(_, name)| name.to_owned()).collect()
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::INFINITY)
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn the_nearest_comes_first_and_the_unknown_last() {
        let at = |seconds: f64| {
            let mut coordinate = Coordinate::default();
            coordinate.position[0] = seconds;
            coordinate
        };
        let servers = [
            ("a", "here", Some(0.5)),
            ("b", "far", Some(0.2)),
            ("c", "near", Some(0.01)),
            ("d", "near", Some(0.02)),
            ("e", "near", Some(9.0)),
            ("f", "unknown", None),
            ("g", "also-unknown", None),
        ];
        let member = |(name, datacenter, _): &(&str, &str, Option<f64>)| Member {
            name: format!("{name}.{datacenter}"),
            address: "10.0.0.1:8302".parse().unwrap(),
            tags: tags::own(datacenter, Uuid::nil(), Some((8300, 8302))),
            status: MemberStatus::Alive,
            incarnation: 1,
        };
        let mut members: Vec<Member> = servers.iter().map(member).collect();
        members.push(Member { status: MemberStatus::Left, ..member(&("h", "gone", None)) });
        let coordinates: Vec<(String, Coordinate)> = servers
            .iter()
            .filter_map(|(name, datacenter, seconds)| Some((format!("{name}.{datacenter}"), at((*seconds)?))))
            .collect();
        let own = "here".to_owned();
        let all = sorted(&members, &coordinates, at(0.0), Some(&own));
        assert_eq!(all, ["here", "near", "far", "also-unknown", "unknown"]);
    }
}
