//! What a stack may refer to, and what its containers may see of the fleet.

pub mod docker_socket;
pub mod host_access;
pub mod identity;
pub mod ownership;

#[cfg(test)]
pub(crate) mod tests {
    pub(crate) mod docker_socket;
}
