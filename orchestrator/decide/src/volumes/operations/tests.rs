//! Tests of volume operations.
