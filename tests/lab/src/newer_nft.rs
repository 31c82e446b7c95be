//! The `nft` of Debian 13, unpacked and not installed. Debian 12's crashes on the named sets that it creates.

use anyhow::Result;

use crate::debian::Tree;

const PACKAGES: Tree = Tree { variant: "extract", architecture: crate::image::ARCHITECTURE, packages: &["nftables"] };

/// The start of a shell command that runs it with its own libraries. The first call downloads the packages.
pub fn command() -> Result<String> {
    let tree = PACKAGES.cached_from("trixie")?;
    let libraries = format!("{}/usr/lib/{}-linux-gnu", tree.display(), std::env::consts::ARCH);
    Ok(format!("{libraries}/ld-linux-*.so.? --library-path {libraries} {}/usr/sbin/nft", tree.display()))
}
