//! `lictor mirror` copies a stored policy, also if a new one with its rules is refused.

use lictor_tests::{mirror::Mirrored, wait};
use serde_json::json;

use super::{
    mirror::{LIMIT, put},
    mirror_restore::{TOKEN, guarded},
};

#[test]
fn a_policy_with_a_rule_without_effect_is_copied() {
    let mut mirrored = Mirrored::start_with(guarded);
    let [consul, lictor] = mirrored.clients();
    for client in [&consul, &lictor] {
        wait::until("the management token", LIMIT, || client.json("/v1/acl/token/self"));
    }
    let rules = r#"key_prefx "a" { policy = "deny" }"#;
    put(&consul, "/v1/acl/policy?verbatim", &json!({"Name": "old", "Rules": rules}));

    mirrored.mirror(&[&format!("-token={TOKEN}")]);
    let copy = wait::until("the policy is copied", LIMIT, || lictor.json("/v1/acl/policy/name/old"));
    assert_eq!(copy["Rules"], rules);
}
