use super::*;
use remuda_abi::counter::{Counter, DropReason};
use remuda_ebpf::live::bytes_of;

fn said(map: &'static str, key: Vec<u8>, value: Option<Vec<u8>>) -> String {
    let tuple = Tuple { protocol: 6, src: [9, 9, 9, 9].into(), src_port: 1, dst: [10, 0, 0, 1].into(), dst_port: 8080 };
    step(&Note::Asked { map, key, value }, &Names::default(), &[tuple]).says
}

#[test]
fn a_look_up_says_what_its_entry_means() {
    let key = bytes_of(&FrontendKey::published(1, 8080u16.to_be(), 6)).to_vec();
    assert_eq!(said(map::FRONTENDS4, key.clone(), None), "there is no frontend at published port 8080/tcp");
    let value =
        Frontend { id: 5, list_count: 2, ring_slots: 4093, target_port_be: 80u16.to_be(), ..Frontend::default() };
    assert_eq!(
        said(map::FRONTENDS4, key, Some(bytes_of(&value).to_vec())),
        "published port 8080/tcp (frontend 5): 2 backends, target port 80, a ring of 4093 slots"
    );
    let word = published_word(6, 8080).unwrap_or(0);
    let bits = published_bit(8080).to_ne_bytes().to_vec();
    assert_eq!(said(map::PUBLISHED, word.to_ne_bytes().to_vec(), Some(bits)), "port 8080/tcp is published");
}

#[test]
fn a_look_up_of_a_block_names_its_network() {
    let key = [32u32.to_ne_bytes(), [203, 0, 113, 7], [0; 4]].concat();
    assert_eq!(said(map::BLOCKS4, key.clone(), None), "203.0.113.7 is not blocked");
    let block = bytes_of(&Block::new(24, 9, 0)).to_vec();
    assert_eq!(said(map::BLOCKS4, key, Some(block)), "203.0.113.7 matches the block of 203.0.113.0/24");
}

#[test]
fn what_is_asked_twice_in_a_row_is_told_once() {
    let asked = Note::Asked { map: map::NODES, key: vec![0; 4], value: None };
    let counted = Note::Counted(Counter::Popped);
    let notes = [asked.clone(), asked.clone(), counted.clone(), counted, asked];
    assert_eq!(steps(&notes, &Names::default(), &[]).len(), 4);
}

#[test]
fn maps_nobody_wrote_words_for_are_named_all_the_same() {
    assert_eq!(said("SOMETHING", vec![1], Some(vec![2])), "SOMETHING has an entry");
    let step = step(&Note::Asked { map: "SOMETHING", key: vec![1], value: None }, &Names::default(), &[]);
    assert_eq!(step.entry.as_deref(), Some("SOMETHING[01] = none"));
}

#[test]
fn every_reason_and_counter_has_a_meaning_of_one_line() {
    let counters = Counter::ALL.iter().map(|counter| (counter.name(), counter.meaning()));
    for (name, meaning) in counters.chain(DropReason::ALL.iter().map(|reason| (reason.name(), reason.meaning()))) {
        assert!(meaning.ends_with('.') && !meaning.contains('\n'), "{name}: {meaning}");
    }
}

#[test]
fn a_host_without_ipv4_is_named_by_its_ipv6_address() {
    let mut assignment = crate::desired::fixtures::two_hosts();
    (assignment.nodes[1].name, assignment.nodes[1].underlay_ip) = ("far".into(), "2001:db8::2".into());
    let (names, key) = (Names::of(&assignment), crate::action::placeholder_address(2).octets().to_vec());
    let said = |map, key: &[u8], value: &[u8]| {
        step(&Note::Asked { map, key: key.to_vec(), value: Some(value.to_vec()) }, &names, &[]).says
    };
    assert_eq!(said(map::NODE_ADDRESSES, &2u32.to_ne_bytes(), &key), "far is at 2001:db8::2");
    let peer = |send| said(map::PEERS6, &key, bytes_of(&Peer6 { send, ..Peer6::default() }));
    assert_eq!(peer(SEND_IPV6), "2001:db8::2 (far) is reached over IPv6");
    assert!(peer(remuda_abi::tunnel6::SEND_NOTHING).ends_with("no address family in common with this host"));
}
