//! The optimized programs work. Unlike those of other tests, they have only the features that they ask for.

use lictor_tests::{binary, child, cluster::Cluster, command::succeeded, tier};

#[tier(release)]
#[test]
fn the_optimized_program_passes_the_demo() {
    succeeded(child::command(binary::optimized("release", "lictor")).arg("demo"));
}

#[tier(release)]
#[test]
fn the_sidecar_without_optional_features_joins_and_answers() {
    let cluster = Cluster::init(1, 0);
    let program = binary::optimized("slim", "lictor-sidecar");
    let sidecar = cluster.files().invite("small").slim().of_program(&program).started();
    assert_eq!(sidecar.dns().ports("consul.service.consul"), Ok(vec![8300]));
}
