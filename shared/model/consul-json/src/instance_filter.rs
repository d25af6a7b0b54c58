//! Applies `?filter=` expressions for `/v1/health/service/:name` in interfaces that do not return Consul's JSON.

use lictor_filter::{Filter, FilterError, schema};
use lictor_registry::state::Instance;

use crate::rows::InstanceRow;

/// A filter for instances. It is evaluated on the row that the HTTP interface would return.
#[derive(Debug)]
pub struct InstanceFilter {
    filter: Filter,
    datacenter: String,
}

impl InstanceFilter {
    /// Parses an expression for instances in this datacenter. An empty text matches all instances.
    pub fn parse(text: &str, datacenter: &str) -> Result<Self, FilterError> {
        Ok(Self { filter: Filter::parse(text, &schema::HEALTH_SERVICE)?, datacenter: datacenter.to_owned() })
    }

    /// Whether the filter matches the instance.
    pub fn keeps(&self, instance: &Instance) -> bool {
        self.filter.matches(&InstanceRow::new(instance, &self.datacenter))
    }
}
