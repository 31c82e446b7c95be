//! A stack that no host suits gets volumes and is removed again. Its volumes never have data, which the random steps do not reach.

use remuda_api::engine::Mount;
use remuda_api::placement::Constraint;
use remuda_api::spec::{ServiceMode, ServiceSpec, StackSpec, VolumeSpec};
use remuda_decide::declare;

use super::World;

const STACK: &str = "unplaced";
const SHARED: &str = "unplaced_shared";

impl World {
    pub(super) fn check_unplaced_stack(&mut self) -> Result<(), String> {
        let mut db = ServiceSpec {
            image: Some("localhost/app".into()),
            mode: ServiceMode::Replicated { replicas: Some(2) },
            constraints: vec![Constraint { key: "node.labels.absent".into(), equal: true, value: "yes".into() }],
            ..ServiceSpec::default()
        };
        let mut stack = StackSpec { name: STACK.into(), ..StackSpec::default() };
        self.declare_unplaced(&mut stack, &db)?;
        for (key, per_container) in [("shared", false), ("each", true)] {
            let mount =
                Mount { kind: "volume".into(), source: key.into(), target: format!("/{key}"), ..Mount::default() };
            db.engine.mounts.push(mount);
            stack.volumes.insert(key.into(), VolumeSpec { per_container, ..VolumeSpec::default() });
        }
        self.declare_unplaced(&mut stack, &db)?;
        let state = &self.server.state;
        let ordinals: Vec<u32> = state.containers.values().filter(|c| c.stack == STACK).map(|c| c.seat).collect();
        if ordinals != [1, 2] || !state.volumes.contains_key(SHARED) {
            return Err(format!(
                "waiting containers have the ordinals {ordinals:?} and the volumes {:?}",
                state.volumes.keys()
            ));
        }
        self.server
            .change(self.now_ms, |state, _| declare::remove_stack(state, STACK).ok_or("the stack is missing"))?;
        match self.server.state.volumes.contains_key(SHARED) {
            true => Err("the record of a volume that never had data outlives its stack".into()),
            false => Ok(()),
        }
    }

    fn declare_unplaced(&mut self, stack: &mut StackSpec, db: &ServiceSpec) -> Result<(), String> {
        stack.services.insert("db".into(), db.clone());
        let declared = self.server.change(self.now_ms, |state, _| declare::stack(state, stack, false));
        declared.map(drop).map_err(|errors| format!("{errors:?}"))
    }
}
