//! The look-ups of port handovers outside the kernel.

use crate::{
    tables::HandoverTables,
    userspace::{
        live::{Live, Source},
        model::Model,
    },
};
use remuda_abi::{
    handover::{HANDOVER_OF_HOST, HandoverKey},
    names::map,
};

impl HandoverTables for Model {
    fn is_of_host(&self, key: &HandoverKey) -> Option<bool> {
        self.handover.borrow().get(key).copied()
    }
    fn set_of_host(&self, key: &HandoverKey, is_of_host: bool) {
        self.handover.borrow_mut().insert(*key, is_of_host);
    }
}

impl<S: Source> HandoverTables for Live<S> {
    fn is_of_host(&self, key: &HandoverKey) -> Option<bool> {
        let owner: Option<u32> = self.get(map::HANDOVER, key).or_else(|| self.get(map::HANDOVER_OPEN, key));
        owner.map(|owner| owner & HANDOVER_OF_HOST != 0)
    }
    fn set_of_host(&self, key: &HandoverKey, is_of_host: bool) {
        self.set(map::HANDOVER, key, &u32::from(is_of_host));
    }
}
