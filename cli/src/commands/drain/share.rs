//! Gives instances a small share of a service's traffic.
//!
//! The default weight, 1, is also the lowest. So one drain holds the selected instances at 1, and a second raises the whole
//! service; of both, the lower weight applies. If either ends alone, the selected instances get no more than the others.

use std::str::FromStr;

use anyhow::{Context, bail};
use lictor_api_client::{client::Agent, query::Query};

use super::{DRAINS, DrainFlags, instances::Weights};

/// A percentage above 0 and below 100.
#[derive(Clone, Copy, Debug)]
pub struct Share(f64);

impl FromStr for Share {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let percent = text.strip_suffix('%').and_then(|number| number.trim().parse().ok());
        percent
            .filter(|percent| *percent > 0.0 && *percent < 100.0)
            .map(Self)
            .ok_or("not a percentage between 0% and 100%, such as 5%")
    }
}

pub async fn begin(agent: &Agent, service: &str, share: Share, flags: &DrainFlags) -> anyhow::Result<()> {
    let drains = flags.selectors.drains(agent, &flags.http).await?;
    let is_replaced =
        |node: &str, id: &str| (node.is_empty() && id.is_empty()) || flags.selectors.select(node, id, false);
    if drains.iter().any(|(drain, _)| drain.weight.is_some() && !is_replaced(&drain.node, &drain.id)) {
        bail!("No share of {service:?} was set: another drain sets a weight (end it, or use -weight)");
    }

    let weights = Weights::read(agent, service, flags).await?;
    let raised = raised_weight(&weights, share).with_context(|| format!("No share of {service:?} was set"))?;

    flags.put(agent, flags.selectors.query(service), Some("1")).await?;
    let written = flags.put(agent, Query::of(DRAINS, service), Some(&raised.to_string())).await;
    written.context("The instances have weight 1, but the others were not raised; repeat the command")?;

    let percent = percent_at(&weights, raised);
    flags.remark(&format!(
        "The instances get {percent:.1}% from clients that use weights. Address records in DNS have no weights."
    ));
    Ok(())
}

/// The weight of the other instances that comes nearest to the share.
fn raised_weight(weights: &Weights, Share(percent): Share) -> anyhow::Result<u16> {
    let Weights { selected, others, is_partial } = weights;
    if *is_partial {
        bail!("the token may not read the nodes of all instances (it needs node:read)");
    }
    if selected.is_empty() || others.is_empty() {
        bail!(
            "-id or -node must select some healthy instances, and not all ({} of {} are selected)",
            selected.len(),
            selected.len() + others.len()
        );
    }
    if others.iter().any(|weight| *weight != others[0]) {
        bail!("the other instances have different weights, which it would replace (use -weight)");
    }

    let weight = (100.0 - percent) * selected.len() as f64 / (percent * others.len() as f64);
    if weight < 1.0 {
        bail!("{percent}% is more than the {:.1}% of equal weights (use -weight)", percent_at(weights, 1));
    }
    // The conversion saturates at the highest weight.
    Ok(weight.round() as u16)
}

/// The share of the selected instances if they have weight 1.
fn percent_at(weights: &Weights, weight_of_others: u16) -> f64 {
    let selected = weights.selected.len() as f64;
    100.0 * selected / (selected + weights.others.len() as f64 * f64::from(weight_of_others))
}

/// Warns if `-weight` is overridden, or has left all instances equal.
pub async fn warn_of_ineffective_weight(agent: &Agent, service: &str, flags: &DrainFlags) {
    let Some(weight) = flags.weight.as_ref().and_then(|weight| weight.parse::<u64>().ok()) else { return };
    // The drain has begun even if this fails.
    let Ok(Weights { selected, others, .. }) = Weights::read(agent, service, flags).await else { return };
    if let Some(lower) = selected.into_iter().find(|actual| *actual < weight) {
        let list = flags.http.command_line("drain -list");
        flags.remark(&format!("Another drain sets weight {lower}, and the lowest applies (see: {list})."));
    } else if !others.is_empty() && others.into_iter().all(|other| other == weight) {
        flags.remark(&format!("The other instances have weight {weight} too. For a smaller share, use -share=5%."));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_others_are_raised_to_the_nearest_weight() {
        for (selected, others, share, expected) in [
            (&[1][..], &[1][..], "5%", Ok(19)),
            (&[1], &[7, 7, 7], "10%", Ok(3)),
            (&[1, 1], &[1], "0.5%", Ok(398)),
            (&[1], &[1], "50%", Ok(1)),
            (&[1], &[1], "0.00001%", Ok(u16::MAX)),
            (&[1], &[1, 1, 1], "30%", Err("more than the 25.0%")),
            (&[1], &[1, 2], "5%", Err("different weights")),
            (&[], &[1], "5%", Err("0 of 1")),
            (&[1], &[], "5%", Err("1 of 1")),
        ] {
            let weights = Weights { selected: selected.into(), others: others.into(), is_partial: false };
            let found = raised_weight(&weights, share.parse().unwrap());
            match expected {
                Ok(weight) => assert_eq!(found.unwrap(), weight, "{share}"),
                Err(part) => assert!(found.unwrap_err().to_string().contains(part), "{part}"),
            }
        }
        for text in ["5", "0.05", "0%", "100%", "NaN%", "%"] {
            assert!(text.parse::<Share>().is_err(), "{text}");
        }
    }
}
