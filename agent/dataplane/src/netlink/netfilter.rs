//! Requests to nftables and conntrack over netlink. They take microseconds, whereas `nft` needs milliseconds to start.

use std::io;

use libc::NETLINK_NETFILTER;
use rtnetlink::packet_core::{NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST};
use rtnetlink::sys::{Socket, SocketAddr};

use super::sockets::messages;

/// The high byte of a message type is the subsystem (linux/netfilter/nfnetlink.h).
const NFT_MSG_GETTABLE: u16 = 10 << 8 | 1;
const NFT_MSG_DELTABLE: u16 = 10 << 8 | 2;
const NFT_MSG_GETCHAIN: u16 = 10 << 8 | 4;
const NFT_MSG_GETRULE: u16 = 10 << 8 | 7;
const NFT_MSG_GETGEN: u16 = 10 << 8 | 16;
const IPCTNL_MSG_CT_GET_STATS_CPU: u16 = 1 << 8 | 4;
const NFNL_MSG_BATCH_BEGIN: u16 = 16;
const NFNL_MSG_BATCH_END: u16 = 17;
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
const NFTA_TABLE_NAME: u16 = 1;
const NFTA_CHAIN_TABLE: u16 = 1;
const NFTA_CHAIN_NAME: u16 = 3;
const NFTA_RULE_TABLE: u16 = 1;
const NFTA_RULE_EXPRESSIONS: u16 = 4;
const NFTA_GEN_ID: u16 = 1;
const CTA_STATS_INSERT_FAILED: u16 = 9;
/// `struct nfgenmsg`: family, version and resource.
pub(crate) const FAMILY_HEADER_BYTES: usize = 4;

/// Whether the table exists. `family` is an `NFPROTO_*` value.
pub(crate) fn has_table(family: libc::c_int, table: &str) -> bool {
    request(NFT_MSG_GETTABLE, 0, family, &[(NFTA_TABLE_NAME, table)]).is_ok()
}

/// Whether the chain exists.
pub(crate) fn has_chain(family: libc::c_int, table: &str, chain: &str) -> bool {
    request(NFT_MSG_GETCHAIN, 0, family, &[(NFTA_CHAIN_TABLE, table), (NFTA_CHAIN_NAME, chain)]).is_ok()
}

/// Whether a rule of the table contains exactly this interface name.
pub(crate) fn names_interface(family: libc::c_int, table: &str, interface: &str) -> io::Result<bool> {
    let rules = request(NFT_MSG_GETRULE, NLM_F_DUMP, family, &[(NFTA_RULE_TABLE, table)])?;
    let name = [interface.as_bytes(), &[0]].concat();
    let mut all = rules.iter().filter_map(|rule| attribute(rule.get(FAMILY_HEADER_BYTES..)?, NFTA_RULE_EXPRESSIONS));
    Ok(all.any(|expressions| expressions.windows(name.len()).any(|bytes| bytes == name)))
}

/// Deletes the table with its contents, if it exists.
pub(crate) fn delete_table(family: libc::c_int, table: &str) -> io::Result<()> {
    // nftables accepts changes only in a batch, whose resource is the subsystem.
    let batch = |kind| message(kind, 0, &[0, 0, 0, libc::NFNL_SUBSYS_NFTABLES as u8]);
    let deletion = message(NFT_MSG_DELTABLE, NLM_F_ACK, &body(family, &[(NFTA_TABLE_NAME, table)]));
    let socket = send_messages(&[batch(NFNL_MSG_BATCH_BEGIN), deletion, batch(NFNL_MSG_BATCH_END)].concat())?;
    match receive(&socket, 0) {
        Err(error) if error.raw_os_error() != Some(libc::ENOENT) => Err(error),
        _ => Ok(()),
    }
}

/// A number that changes with every change to any nftables table in this network namespace.
pub(crate) fn generation() -> io::Result<u32> {
    let replies = request(NFT_MSG_GETGEN, 0, libc::NFPROTO_UNSPEC, &[])?;
    let found = replies.iter().find_map(|reply| number(reply, NFTA_GEN_ID));
    found.ok_or_else(|| io::Error::other("the kernel returned no ruleset generation"))
}

/// The number of new connections that the kernel dropped because their conntrack entry clashed with another. This is
/// what happens when source NAT finds no free port. The count covers the whole network namespace.
pub fn nat_failures() -> io::Result<u64> {
    let per_cpu = request(IPCTNL_MSG_CT_GET_STATS_CPU, NLM_F_DUMP, libc::NFPROTO_UNSPEC, &[])?;
    Ok(per_cpu.iter().filter_map(|reply| number(reply, CTA_STATS_INSERT_FAILED)).map(u64::from).sum())
}

/// Sends one request with string attributes and returns the bodies of the replies.
fn request(kind: u16, flags: u16, family: libc::c_int, attributes: &[(u16, &str)]) -> io::Result<Vec<Vec<u8>>> {
    receive(&send(kind, flags, &body(family, attributes))?, flags)
}

fn body(family: libc::c_int, attributes: &[(u16, &str)]) -> Vec<u8> {
    let mut body = vec![family as u8, 0, 0, 0];
    for (attribute, text) in attributes {
        body.extend((4 + text.len() as u16 + 1).to_ne_bytes());
        body.extend(attribute.to_ne_bytes());
        body.extend(text.as_bytes());
        body.resize((body.len() + 1).next_multiple_of(4), 0);
    }
    body
}

/// The bodies of the replies to a request with these flags.
fn receive(socket: &Socket, flags: u16) -> io::Result<Vec<Vec<u8>>> {
    let mut replies = Vec::new();
    loop {
        let (bytes, _) = socket.recv_from_full()?;
        for (kind, body) in messages(&bytes) {
            match kind {
                NLMSG_DONE => return Ok(replies),
                NLMSG_ERROR => {
                    let code = body.first_chunk().map_or(libc::EIO, |code| -i32::from_ne_bytes(*code));
                    return if code == 0 { Ok(replies) } else { Err(io::Error::from_raw_os_error(code)) };
                }
                _ => replies.push(body.to_vec()),
            }
        }
        if flags & NLM_F_DUMP == 0 {
            return Ok(replies);
        }
    }
}

/// The big-endian 32-bit attribute `wanted` of a reply.
fn number(reply: &[u8], wanted: u16) -> Option<u32> {
    attribute(reply.get(FAMILY_HEADER_BYTES..)?, wanted)?.first_chunk().copied().map(u32::from_be_bytes)
}

/// The value of the first attribute of this type.
pub(crate) fn attribute(mut attributes: &[u8], wanted: u16) -> Option<&[u8]> {
    loop {
        let [a, b, c, d] = *attributes.first_chunk()?;
        let len = usize::from(u16::from_ne_bytes([a, b]));
        let value = attributes.get(4..len)?;
        if u16::from_ne_bytes([c, d]) & libc::NLA_TYPE_MASK as u16 == wanted {
            return Some(value);
        }
        attributes = attributes.get(len.next_multiple_of(4)..)?;
    }
}

/// Sends one request and returns the socket on which the replies arrive.
pub(crate) fn send(kind: u16, flags: u16, body: &[u8]) -> io::Result<Socket> {
    send_messages(&message(kind, flags, body))
}

fn message(kind: u16, flags: u16, body: &[u8]) -> Vec<u8> {
    let length = (16 + body.len() as u32).to_ne_bytes();
    [&length[..], &kind.to_ne_bytes(), &(NLM_F_REQUEST | flags).to_ne_bytes(), &[0; 8], body].concat()
}

fn send_messages(bytes: &[u8]) -> io::Result<Socket> {
    let socket = Socket::new(NETLINK_NETFILTER)?;
    socket.bind_auto()?;
    socket.connect(&SocketAddr::new(0, 0))?;
    socket.send(bytes, 0)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attribute_is_found_after_a_padded_one_and_not_in_a_truncated_reply() {
        let header = |len: u16, kind: u16| [len.to_ne_bytes(), kind.to_ne_bytes()].concat();
        let reply = [&[0; 4][..], &header(5, 3), b"x\0\0\0", &header(8, 9), &77_u32.to_be_bytes()].concat();
        assert_eq!((number(&reply, 9), number(&reply, 1)), (Some(77), None));
        assert_eq!(number(&reply[..reply.len() - 1], 9), None);
    }
}
