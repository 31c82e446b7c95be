//! Any bytes as the response of an HTTP/1 backend. The proxy's client reads them as hyper's does, or rejects them for a
//! listed reason, and never reuses a connection that hyper would close.
#![no_main]

#[path = "../../../proxy/tests/proxy/differential/check.rs"]
mod check;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    check::compare(bytes);
});
