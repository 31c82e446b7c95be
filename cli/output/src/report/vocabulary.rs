//! The words that a message may keep if the values to remove from it are unknown.

use std::net::{IpAddr, SocketAddr};

/// Frequent words of Remuda's log messages and of the system's errors, without those that are common passwords.
const WORDS: &str = "\
    a accept add added address addresses administrator again agent agent's all allocate allow already an and another \
    api are argument as assignment at attached audit back backup backup's be before belongs below bpf broken busy \
    but by ca can cannot catalog certificate change changed check choose cidr cluster cni code configs configuration \
    connection connections container containers copy copying corrupt create credentials current damaged data \
    dataplane decrypt delete denied device did directory disable dns does down each earlier effect ended entries env \
    environment error etcd etcd's exited expired failed file files find firewall first flags fleet fleet's floating \
    for format free from give handle handshake has have holder host host's hosts identity if ignoring image images \
    in incomplete input install instead interrupted invalid is it its join joined keep keeping kernel key keys \
    killed kubernetes lacks last leader least leave left leftover line list listen load local log longer lost maglev \
    manually many map may member memory more move moved name needs neighbours network new newer newly next no node \
    not now of old older on one only open operation or os other out outbound output over overlaps own packets parse \
    pass path peer permission permitted pinned pipe pool pools port previous prints process program promotion \
    published pulled pushed put queries quorum reach read read-only record records refused released remove removed \
    renew request requested reset resource respond response restart restarted restarting restore restored retrying \
    ring route routes rule run running runs save server server's servers service services set settings signals \
    signing simulated so socket some space standard start started starting state stay stays still stop stopped \
    stopping store stored such supported system systemctl table take temporarily term that the their them then there \
    this time timed to too traffic try unavailable unknown unpinned unreachable unused up update upgrade url use \
    used uses using valid value version volume wait waiting was watch were when which whole will with within without \
    write written xdp yet zone";
/// This allows counts, exit codes and error numbers, but no PIN.
const NUMBER_MAX_DIGITS: usize = 3;

/// Whether `word` is a listed word, a small number or an IP address, or consists of those as `NAME=VALUE`.
pub(super) fn is_public(word: &str) -> bool {
    word.split('=').map(|part| part.trim_matches(|c: char| ":,;.()`".contains(c))).all(|part| {
        let is_number = (1..=NUMBER_MAX_DIGITS).contains(&part.len()) && part.bytes().all(|b| b.is_ascii_digit());
        is_number
            || part.parse::<IpAddr>().is_ok()
            || part.parse::<SocketAddr>().is_ok()
            || WORDS.split_whitespace().any(|known| known.eq_ignore_ascii_case(part))
    })
}
