//! The released paths of `remuda-detect`. New code imports `remuda-decide`.

pub use remuda_decide::hosts::detector;
