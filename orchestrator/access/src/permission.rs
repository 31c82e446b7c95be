//! What a route requires of its caller.

use remuda_api::access::Role;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Permission {
    /// No API key or login. If the route needs a secret, its handler checks that.
    Public,
    /// Any valid key or login, even without a role.
    Identity,
    Read,
    /// Changing stacks and what they consist of, and running commands in containers.
    Deploy,
    /// Changing hosts and the settings that all stacks share.
    Manage,
    /// As [`Permission::Manage`], for operations that give access to hosts.
    HostAccess,
    /// Deciding who has access.
    Own,
    /// Operations on the server as a whole.
    Admin,
    /// Listing blocks.
    ReadBlocks,
    /// Changing blocks: for members and owners, and for keys with the role `blocker`.
    Block,
}

impl Permission {
    /// The lowest role that can have it.
    pub fn role(self) -> Option<Role> {
        match self {
            Permission::Public | Permission::Identity => None,
            Permission::ReadBlocks | Permission::Block => Some(Role::Blocker),
            Permission::Read => Some(Role::ReadOnly),
            Permission::Deploy => Some(Role::Restricted),
            Permission::Manage | Permission::HostAccess => Some(Role::Member),
            Permission::Own | Permission::Admin => Some(Role::Owner),
        }
    }

    /// Whether a caller with this role can have it.
    pub fn is_open_to(self, role: Role) -> bool {
        match self {
            Permission::Block => role.includes(Role::Blocker),
            _ => self.role().is_none_or(|lowest| role >= lowest),
        }
    }

    /// Whether it applies to one environment rather than to the server.
    pub fn is_per_environment(self) -> bool {
        self.role().is_some() && self != Permission::Admin
    }

    /// Its name in the API reference.
    pub fn name(self) -> &'static str {
        match self {
            Permission::Public => "public",
            Permission::Identity => "authenticated",
            Permission::Read => "read-only",
            Permission::Deploy => "restricted",
            Permission::Manage => "member",
            Permission::HostAccess => "member with host access",
            Permission::Own => "owner",
            Permission::Admin => "administrator",
            Permission::ReadBlocks => "read-only or blocker",
            Permission::Block => "member or blocker",
        }
    }
}
