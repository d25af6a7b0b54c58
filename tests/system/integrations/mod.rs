//! Programs that use Consul, and moving from it.

mod change_over;
mod haproxy;
mod kubernetes;
mod mirror;
mod mirror_own_rows;
mod mirror_policies;
mod mirror_restore;
mod patroni;
mod vault;
mod victoria_metrics;
mod whole_rows;
