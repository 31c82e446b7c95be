//! Reads an interface's driver and switches its offloads. Unlike sysfs, the ioctl follows the calling thread's network
//! namespace. The commands and their structures are those of linux/ethtool.h, written as arrays of words.

use std::ffi::CStr;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixDatagram;

const ETHTOOL_GDRVINFO: u32 = 0x03;
const ETHTOOL_GSTRINGS: u32 = 0x1b;
const ETHTOOL_GSSET_INFO: u32 = 0x37;
const ETHTOOL_GFEATURES: u32 = 0x3a;
const ETHTOOL_SFEATURES: u32 = 0x3b;
const ETH_SS_FEATURES: u32 = 4;
/// The size of a driver's or a feature's name.
const NAME_WORDS: usize = 8;
const DRIVER_INFO_WORDS: usize = 49;

/// The driver that `ethtool -i` shows.
pub(crate) fn driver(interface: &str) -> io::Result<String> {
    // SAFETY: that is the size of `struct ethtool_drvinfo`.
    let info = unsafe { request(interface, &[ETHTOOL_GDRVINFO], DRIVER_INFO_WORDS) }?;
    Ok(name(&info[1..=NAME_WORDS]))
}

/// The features of one interface, by the names that `ethtool -k` shows.
pub(crate) struct Features<'a> {
    interface: &'a str,
    /// The kernel numbers them differently in each version.
    names: Vec<String>,
    /// For each 32 features: which can be switched, are requested, are active and never change.
    blocks: Vec<u32>,
}

impl Features<'_> {
    pub(crate) fn of(interface: &str) -> io::Result<Features<'_>> {
        let [a, b, c, d, e, f, g, h] = (1u64 << ETH_SS_FEATURES).to_ne_bytes();
        let info = [ETHTOOL_GSSET_INFO, 0, u32::from_ne_bytes([a, b, c, d]), u32::from_ne_bytes([e, f, g, h])];
        // SAFETY: the kernel appends one word for each bit of the mask.
        let count = unsafe { request(interface, &info, 5) }?[4];
        let (strings, words) = ([ETHTOOL_GSTRINGS, ETH_SS_FEATURES, count], count as usize * NAME_WORDS);
        // SAFETY: the kernel appends `count` names, and that number is fixed when it is built.
        let names = unsafe { request(interface, &strings, 3 + words) }?[3..].chunks(NAME_WORDS).map(name).collect();
        let size = count.div_ceil(u32::BITS);
        // SAFETY: the kernel appends at most `size` blocks of four words.
        let blocks = unsafe { request(interface, &[ETHTOOL_GFEATURES, size], 2 + 4 * size as usize) }?.split_off(2);
        Ok(Features { interface, names, blocks })
    }

    /// Whether the feature is requested and can be switched off. It may be inactive while one that it needs is off.
    pub(crate) fn is_on(&self, feature: &str) -> bool {
        self.position(feature)
            .is_some_and(|(block, bit)| self.blocks[4 * block] & self.blocks[4 * block + 1] & bit != 0)
    }

    pub(crate) fn set(&self, feature: &str, is_on: bool) -> io::Result<()> {
        let (block, bit) = self.position(feature).ok_or(io::ErrorKind::Unsupported)?;
        let size = self.blocks.len() / 4;
        let mut change = vec![ETHTOOL_SFEATURES, size as u32];
        change.resize(2 + 2 * size, 0);
        (change[2 + 2 * block], change[3 + 2 * block]) = (bit, if is_on { bit } else { 0 });
        // SAFETY: the kernel reads `size` blocks of two words.
        unsafe { request(self.interface, &change, change.len()) }.map(drop)
    }

    fn position(&self, feature: &str) -> Option<(usize, u32)> {
        let index = self.names.iter().position(|name| name == feature)?;
        Some((index / 32, 1 << (index % 32)))
    }
}

fn name(words: &[u32]) -> String {
    let bytes: Vec<u8> = words.iter().flat_map(|word| word.to_ne_bytes()).chain([0]).collect();
    CStr::from_bytes_until_nul(&bytes).unwrap_or_default().to_string_lossy().into_owned()
}

/// Sends `head`, padded with zeros to `words`, and returns the same buffer.
///
/// # Safety
/// The command in `head` must access no more than `words` words.
unsafe fn request(interface: &str, head: &[u32], words: usize) -> io::Result<Vec<u32>> {
    let (socket, mut buffer) = (UnixDatagram::unbound()?, head.to_vec());
    buffer.resize(words, 0);
    // SAFETY: all zero is a valid `ifreq`.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (place, byte) in request.ifr_name[..libc::IFNAMSIZ - 1].iter_mut().zip(interface.bytes()) {
        *place = byte as libc::c_char;
    }
    request.ifr_ifru.ifru_data = buffer.as_mut_ptr().cast();
    // SAFETY: `request` and `buffer` live across the call, and the caller has given the size.
    nix::errno::Errno::result(unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCETHTOOL as _, &raw mut request) })?;
    Ok(buffer)
}
