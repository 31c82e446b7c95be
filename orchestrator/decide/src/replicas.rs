//! The containers of a service, from their creation to their removal.

pub(crate) mod depends;
pub(crate) mod failing;
pub mod leave;
pub(crate) mod lifecycle;
pub(crate) mod moving;
pub(crate) mod numbers;
pub(crate) mod overlap;
pub(crate) mod pre_start;
pub(crate) mod select;
pub mod sidekicks;
pub mod single;
pub(crate) mod surplus;
pub mod templates;

#[cfg(test)]
pub(crate) mod tests {
    pub(crate) mod beside;
    pub(crate) mod failing;
    pub(crate) mod misplaced;
    pub(crate) mod numbers;
    pub(crate) mod pre_start;
    pub(crate) mod restart;
    pub(crate) mod sidekicks;
    pub(crate) mod single;
}
