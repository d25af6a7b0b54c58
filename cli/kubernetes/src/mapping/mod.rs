//! Derives instances from Kubernetes' objects, with the names and metadata of consul-k8s. No I/O.

pub mod annotations;
pub mod instances;
pub mod merge;
pub mod node_port;
pub mod rows;
pub mod template;
