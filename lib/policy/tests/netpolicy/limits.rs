//! Labels of services whose authors are limited to some stacks.

use remuda_api::policy::EnvironmentPolicy;
use remuda_api::spec::ServiceSpec;
use remuda_policy::{Index, Limits, Model, Workload, compile_within};
use serde_json::json;

const SERVER: u32 = 3;

/// The clients that may match the server.
struct Admitted(&'static [u32]);

impl Limits for Admitted {
    fn is_limited(&self, id: u32) -> bool {
        id != SERVER
    }

    fn may_match(&self, limited: u32, other: u32) -> bool {
        other != SERVER || self.0.contains(&limited)
    }

    fn may_target(&self, _: u32, _: u32) -> bool {
        true
    }
}

#[test]
fn a_service_does_not_get_the_rights_of_another_author_of_its_stack() {
    let rule = json!({"between": {"group_by": "team"}, "action": "allow"});
    let environment: EnvironmentPolicy =
        serde_json::from_value(json!({"default_action": "deny", "rules": [rule]})).unwrap();
    let spec = ServiceSpec { labels: [("team".into(), "a".into())].into(), ..ServiceSpec::default() };
    let workloads = [(1, "shop", "web"), (2, "shop", "cart"), (SERVER, "bank", "db")].map(|(id, stack, name)| {
        Workload { id, stack, name, spec: &spec, sidekick_of: 0, networks: Vec::new(), is_isolated: false }
    });
    let model = Model { workloads: workloads.into(), environment: Some(&environment), ..Model::default() };
    for (admitted, is_allowed) in [(Admitted(&[2]), false), (Admitted(&[1, 2]), true)] {
        let compiled = compile_within(&model, &admitted);
        let index = Index::new(&compiled.identities, &compiled.policies);
        assert_eq!(index.connect(1, SERVER, 6, 80).is_allowed, is_allowed);
    }
}
