//! What can happen to a fleet: [`EventKind`]. `remuda events --help` lists it.

macro_rules! kinds {
    ($(#[$doc:meta])* $name:ident { $($(#[doc = $item:literal])+ $variant:ident = $text:literal;)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name { $($(#[doc = $item])+ $variant,)* }
        impl $name {
            pub const ALL: &'static [$name] = &[$($name::$variant,)*];
            /// As events say it: stable, lower case, `-` between words; the first word is what it happened to.
            pub const fn name(self) -> &'static str {
                match self { $($name::$variant => $text,)* }
            }
            /// What it means: its own documentation.
            pub const fn meaning(self) -> &'static str {
                match self { $($name::$variant => concat!($($item),+).trim_ascii(),)* }
            }
        }
    };
}
pub(crate) use kinds;

kinds! {
    /// Everything that is recorded, in the order in which people look for it.
    EventKind {
        /// A host joined the fleet with a token and received its certificate.
        HostJoined = "host-joined";
        /// A host's agent connected and has not applied its assignment yet.
        HostJoining = "host-joining";
        /// A host is sending heartbeats and has applied its assignment.
        HostReady = "host-ready";
        /// A host stopped responding. No new containers are scheduled on it.
        HostSuspect = "host-suspect";
        /// A host stopped sending heartbeats, but other hosts can still reach it.
        HostControlLost = "host-control-lost";
        /// A host was declared dead. Its containers are rescheduled.
        HostDead = "host-dead";
        /// A host's labels or availability changed.
        HostChanged = "host-changed";
        /// A host's underlay address changed.
        HostMoved = "host-moved";
        /// An operation keeps failing on a host.
        HostProblem = "host-problem";
        /// The tunnel between a host and other hosts does not work. The event names them and the likely cause.
        HostTunnelFailed = "host-tunnel-failed";
        /// A host no longer has a tunnel fault.
        HostTunnelCleared = "host-tunnel-cleared";
        /// The fleet's MTU was lowered to the path MTU between two hosts, or was raised again.
        PathMtuChanged = "path-mtu-changed";
        /// The tunnel between dual-stack hosts changed from IPv4 to IPv6, or back.
        TunnelFamilyChanged = "tunnel-family-changed";
        /// A host left the fleet or was removed.
        HostRemoved = "host-removed";
        /// A host reconnected after a restore. The event states whether it receives assignments again.
        HostResynced = "host-resynced";
        /// Alarm: too many hosts failed at once, so rescheduling is suspended, or the tunnel fails on most hosts.
        Brake = "brake";
        /// Alarm: a host has been control-lost for longer than the timeout.
        ControlLost = "control-lost";
        /// A container started.
        ContainerStarted = "container-started";
        /// A container exited and was restarted.
        ContainerRestarted = "container-restarted";
        /// A container failed.
        ContainerFailed = "container-failed";
        /// A container ran to completion.
        ContainerComplete = "container-complete";
        /// A container passed its health checks.
        ContainerHealthy = "container-healthy";
        /// A container failed its health checks.
        ContainerUnhealthy = "container-unhealthy";
        /// A container was taken out of service because it refused or ignored connections.
        ContainerEjected = "container-ejected";
        /// An ejected container was put back into service.
        ContainerReadmitted = "container-readmitted";
        /// An unhealthy container is being replaced.
        ContainerRecreated = "container-recreated";
        /// A container is being replaced because of `remuda restart`.
        ContainerReplaced = "container-replaced";
        /// A container was rescheduled because its host was lost, or starts without data that is on another host.
        ContainerMoved = "container-moved";
        /// A container is being moved by `remuda rebalance`.
        ContainerRebalanced = "container-rebalanced";
        /// A move was cancelled because the replacement was not ready in time.
        ContainerStays = "container-stays";
        /// A container disappeared from its host, which is starting it again.
        ContainerLost = "container-lost";
        /// A container was stopped and removed.
        ContainerStopped = "container-stopped";
        /// A stack was deployed or changed.
        StackApplied = "stack-applied";
        /// A stack is being removed.
        StackRemoved = "stack-removed";
        /// A service's replica count changed.
        ServiceScaled = "service-scaled";
        /// A service's published ports were switched between it and another program of the hosts.
        PortHandover = "port-handover";
        /// A service was scaled to zero because it had no connections.
        ServiceAsleep = "service-asleep";
        /// A sleeping service is being started. The event states why.
        ServiceWoken = "service-woken";
        /// A run of a scheduled job started.
        JobStarted = "job-started";
        /// A run of a scheduled job succeeded.
        JobSucceeded = "job-succeeded";
        /// A run of a scheduled job failed.
        JobFailed = "job-failed";
        /// A run of a scheduled job was skipped, missed or cancelled. The event states why.
        JobSkipped = "job-skipped";
        /// A service was started with `remuda start`.
        ServiceStarted = "service-started";
        /// A service was stopped with `remuda stop`.
        ServiceStopped = "service-stopped";
        /// A service was restarted with `remuda restart`.
        ServiceRestarted = "service-restarted";
        /// A user paused or resumed a rolling update.
        ServiceUpdate = "service-update";
        /// A rolling update reached a canary step, or left the last one.
        ServiceCanary = "service-canary";
        /// A rolling update finished.
        ServiceUpdated = "service-updated";
        /// A rolling update failed and was paused.
        ServiceUpdatePaused = "service-update-paused";
        /// A rollback started.
        ServiceRollingBack = "service-rolling-back";
        /// A rollback finished.
        ServiceRolledBack = "service-rolled-back";
        /// An upgrade (`up -u`) finished. The old containers are stopped and kept.
        ServiceUpgraded = "service-upgraded";
        /// An upgrade was confirmed (`up -c`). The old containers are removed.
        ServiceConfirmed = "service-confirmed";
        /// A load balancer has a healthy target.
        ServiceHealthy = "service-healthy";
        /// A load balancer has no healthy target.
        ServiceUnhealthy = "service-unhealthy";
        /// A service is being removed.
        ServiceRemoved = "service-removed";
        /// A service that needs host access was deployed. The event names the key.
        HostAccess = "host-access";
        /// Credentials for a registry were stored.
        RegistryLogin = "registry-login";
        /// Credentials for a registry were removed.
        RegistryLogout = "registry-logout";
        /// A catalog was added, or its settings were replaced.
        CatalogAdded = "catalog-added";
        /// A catalog was removed.
        CatalogRemoved = "catalog-removed";
        /// A secret was created.
        SecretCreated = "secret-created";
        /// A secret was removed.
        SecretRemoved = "secret-removed";
        /// A config was created.
        ConfigCreated = "config-created";
        /// A config was removed.
        ConfigRemoved = "config-removed";
        /// A volume was created with `remuda volume create`.
        VolumeCreated = "volume-created";
        /// A volume was removed, or its data on a lost host was abandoned.
        VolumeRemoved = "volume-removed";
        /// A volume was assigned to a host, because the host proved that it has the data or by `remuda volume adopt`.
        VolumeAdopted = "volume-adopted";
        /// The data of a bind mount or an anonymous volume was declared disposable with `remuda volume abandon`.
        DataAbandoned = "data-abandoned";
        /// A volume was moved to another host with its data.
        VolumeMoved = "volume-moved";
        /// A volume was backed up. The event names the snapshot.
        VolumeBackedUp = "volume-backed-up";
        /// The data of a volume was replaced from a snapshot or an archive.
        VolumeRestored = "volume-restored";
        /// The data of a volume was downloaded as an archive.
        VolumeExported = "volume-exported";
        /// The standby copy of a volume replaced its data.
        VolumeFailedOver = "volume-failed-over";
        /// An operation on a volume failed or was cancelled. The event states why.
        VolumeOperationFailed = "volume-operation-failed";
        /// Old copies of a volume were deleted.
        VolumeCopyRemoved = "volume-copy-removed";
        /// A snapshot passed a restore drill. The event states how long the recovery took.
        VolumeVerified = "volume-verified";
        /// Retention or a user deleted snapshots. The event names them.
        VolumeSnapshotsRemoved = "volume-snapshots-removed";
        /// A check found that a backup target is damaged or lacks snapshots, or could not read it.
        TargetProblem = "target-problem";
        /// A backup target was added or replaced.
        TargetAdded = "target-added";
        /// A backup target was removed. Its repository is unchanged.
        TargetRemoved = "target-removed";
        /// A network was created with `remuda network create`.
        NetworkCreated = "network-created";
        /// A network was removed with `remuda network rm`.
        NetworkRemoved = "network-removed";
        /// An external address for published ports was added.
        AddressAdded = "address-added";
        /// An external address was removed.
        AddressRemoved = "address-removed";
        /// A block list was created, or its networks changed. Single blocks appear only in the audit log.
        BlockListChanged = "block-list-changed";
        /// A block list was removed.
        BlockListRemoved = "block-list-removed";
        /// The ingress was enabled or disabled, or its settings changed.
        IngressChanged = "ingress-changed";
        /// An ingress certificate was uploaded, or was issued or renewed by ACME.
        CertStored = "cert-stored";
        /// An ingress certificate was removed.
        CertRemoved = "cert-removed";
        /// An ACME order failed. The event states why, and when the next one starts.
        CertFailed = "cert-failed";
        /// Alarm: an ingress certificate expires soon.
        CertExpiring = "cert-expiring";
        /// Alarm: an ingress certificate has expired.
        CertExpired = "cert-expired";
        /// A server became the leader.
        LeaderElected = "leader-elected";
        /// An environment's settings changed.
        EnvironmentChanged = "environment-changed";
        /// Encryption between hosts entered another phase, or its keys were rotated.
        EncryptionChanged = "encryption-changed";
        /// An environment was created.
        EnvironmentCreated = "environment-created";
        /// An environment was removed with its keys and secrets.
        EnvironmentRemoved = "environment-removed";
        /// A rotation of the fleet's CA started or entered its next phase.
        CaRotating = "ca-rotating";
        /// A rotation of the fleet's CA finished. The old CA is no longer trusted.
        CaRotated = "ca-rotated";
        /// The key that encrypts gossip between hosts was replaced.
        GossipKeyRotated = "gossip-key-rotated";
        /// The secrets keys of all environments, or etcd's keys, were replaced.
        ServerKeyRotated = "server-key-rotated";
        /// An API key was created.
        KeyCreated = "key-created";
        /// An API key was revoked.
        KeyRevoked = "key-revoked";
        /// The quota of the environment or of a stack was set or removed.
        QuotaChanged = "quota-changed";
        /// A deploy hook was created.
        HookCreated = "hook-created";
        /// A deploy hook was removed.
        HookRemoved = "hook-removed";
        /// A notifier was added or replaced.
        NotifierAdded = "notifier-added";
        /// A notifier was removed.
        NotifierRemoved = "notifier-removed";
        /// A join token was created.
        TokenCreated = "token-created";
        /// A host renewed its certificate.
        CertificateRenewed = "certificate-renewed";
        /// A join, a renewal or a request for another environment was rejected.
        Refused = "refused";
        /// The server started.
        ServerStarted = "server-started";
        /// A server joined the fleet and can take over as the leader.
        ServerJoined = "server-joined";
        /// A server was removed, or did not finish joining.
        ServerRemoved = "server-removed";
        /// Alarm: a server is unreachable or degraded, so the fleet tolerates fewer failures.
        ServerUnhealthy = "server-unhealthy";
        /// A server is healthy again.
        ServerHealthy = "server-healthy";
        /// A backup was downloaded. The event names the key.
        BackupCreated = "backup-created";
        /// Alarm: a scheduled snapshot could not be written.
        SnapshotFailed = "snapshot-failed";
        /// Alarm: `secrets.key` cannot decrypt some secrets, configs, registry passwords or catalog data. The event names them.
        SecretsUnreadable = "secrets-unreadable";
        /// The server's store is older than a host's assignment.
        StoreRolledBack = "store-rolled-back";
        /// The store was restored from a backup, or an older store was accepted with `remuda resync accept`.
        StoreRestored = "store-restored";
        /// The server resumed after a restore, or listed, kept or removed what had changed since the backup.
        StoreResynced = "store-resynced";
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_kinds_have_one_name() {
        let names: std::collections::BTreeSet<_> = EventKind::ALL.iter().map(|kind| kind.name()).collect();
        assert_eq!(names.len(), EventKind::ALL.len());
    }
}
