//! Generates `docs/reference/drop-reasons.md` and checks that the committed page is current.

use remuda_abi::counter::{Counter, DropReason};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/drop-reasons.md");

const INTRODUCTION: &str = "\
# Drop reasons

<!-- Generated from ebpf/abi/src/counter.rs. To update: REMUDA_BLESS=1 cargo test -p remuda-abi --test reference -->

The dataplane counts every packet that it drops under one of the reasons on this page. The same names appear in
`remuda drops`, `remuda trace`, the log of `remuda agent --bpf-log` and the `reason` label of the
`remuda_drops_total` metric. To find out why a particular packet is dropped, see
[Trace packets](../guides/operate/trace-packets.md).

An *endpoint* is the network interface of a container, or the host's own overlay interface. The
[glossary](../concepts/glossary.md) defines the other terms.

## Reasons

";

const COUNTERS: &str = "
## Other dataplane counters

These counters record events other than drops. `remuda trace` shows which of them a packet would increment.

";

fn table(heading: &str, rows: impl Iterator<Item = (&'static str, &'static str)>) -> String {
    let mut rows: Vec<String> = rows.map(|(name, meaning)| format!("| `{name}` | {meaning} |\n")).collect();
    rows.sort();
    format!("| {heading} | Description |\n|---|---|\n{}", rows.concat())
}

#[test]
fn the_drop_reason_page_is_current() {
    let reasons = table("Reason", DropReason::ALL.iter().map(|reason| (reason.name(), reason.meaning())));
    let counters = table("Counter", Counter::ALL.iter().map(|counter| (counter.name(), counter.meaning())));
    let page = [INTRODUCTION, &reasons, COUNTERS, &counters].concat();
    if std::env::var_os("REMUDA_BLESS").is_some() {
        std::fs::write(PAGE, &page).expect("the page is writable");
    }
    let committed = std::fs::read_to_string(PAGE).unwrap_or_default();
    assert!(committed == page, "{PAGE} is out of date; run this test with REMUDA_BLESS=1");
}
