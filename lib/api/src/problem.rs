//! The kinds of problems that `remuda status` reports.

use crate::event::kinds;

kinds! {
    /// The value of [`crate::resource::status::StatusProblem::kind`].
    ProblemKind {
        /// Critical: the servers have no leader.
        NoLeader = "no-leader";
        /// Unknown: this server has no contact with a leader, so it has no reports from the hosts.
        StateUnknown = "state-unknown";
        /// Critical: a restored server waits for its resync.
        ResyncPending = "resync-pending";
        /// Warning: a restore has lost changes that were made after the backup, or its keys are not reviewed.
        ChangesLost = "changes-lost";
        /// Warning: a server is joining, degraded or unreachable.
        ServerUnhealthy = "server-unhealthy";
        /// Warning: etcd's database has reached 80% of its quota.
        EtcdLow = "etcd-low";
        /// Critical: etcd is over its quota, and rejects all writes.
        EtcdFull = "etcd-full";
        /// Critical: etcd reports that the data of a member is corrupt.
        EtcdCorrupt = "etcd-corrupt";
        /// Warning: the environment has no hosts.
        NoHosts = "no-hosts";
        /// Warning: a host is joining, suspect or control-lost. Unknown if it has not reported to this server yet.
        HostNotReady = "host-not-ready";
        /// Critical: a host is dead. A warning if it was drained.
        HostDead = "host-dead";
        /// Warning: an agent reports an error, or containers fail on its host that run well on others.
        HostError = "host-error";
        /// Warning: blocks or a `client_rate` exist, and a host's agent is too old to enforce them.
        BlocksNotEnforced = "blocks-not-enforced";
        /// Warning: a disk is low on space or inodes.
        DiskLow = "disk-low";
        /// Critical: a disk is full.
        DiskFull = "disk-full";
        /// Unknown: a disk cannot be measured, or does not respond.
        DiskUnknown = "disk-unknown";
        /// Critical: most peers cannot reach a host through the tunnel, or most hosts are affected. A warning for one path.
        TunnelFault = "tunnel-fault";
        /// Critical: some hosts have only IPv4 and others only IPv6, so there is no tunnel between them.
        NoCommonFamily = "no-common-family";
        /// Warning: a host has only IPv6, but the fleet has no IPv6 prefix, so published ports do not answer on that host.
        Ipv6PrefixMissing = "ipv6-prefix-missing";
        /// Critical: a host cannot encrypt. A warning before the switch to encrypted traffic.
        EncryptionFailed = "encryption-failed";
        /// Critical: two hosts have no encrypted path. A warning before the switch to encrypted traffic.
        EncryptionNoPath = "encryption-no-path";
        /// Warning: encryption is requested, but clear text still passes.
        EncryptionPending = "encryption-pending";
        /// Critical: no host announces a floating address.
        AddressDown = "address-down";
        /// Unknown: none of the hosts that could announce a floating address is reporting.
        AddressUnknown = "address-unknown";
        /// Warning: a floating address has two holders, its holder's agent is not connected, or a standby cannot take it.
        AddressDegraded = "address-degraded";
        /// Warning: a port with `mode: host` does not answer at a floating address, because the holder has no container of the service.
        PortNotAtAddress = "port-not-at-address";
        /// Critical: a service has no healthy container.
        ServiceDown = "service-down";
        /// Warning: a service has fewer healthy containers than it should.
        ServiceDegraded = "service-degraded";
        /// Warning: a service has no healthy container yet, because it is starting or waking and nothing has failed.
        ServiceStarting = "service-starting";
        /// Warning: a container has crashed three times in ten minutes. It ends when the container has run for three times the mean time between its crashes, and at least 30 seconds.
        ServiceRestarting = "service-restarting";
        /// Warning: a host cannot open a published port, or a container does not listen on a published or routed TCP port. Critical if no host can open the port, or no container listens on a routed port or on any published one.
        PortClosed = "port-closed";
        /// Warning: a service shares its published ports with another program, because a Swarm import or its undo has not finished.
        PortHandover = "port-handover";
        /// Warning: an update or a rollback is paused.
        UpdatePaused = "update-paused";
        /// Warning: a container is ejected.
        ContainerEjected = "container-ejected";
        /// Warning: the last run of a scheduled job failed.
        JobFailed = "job-failed";
        /// Warning: a scheduled job has no next run, or a run is still running and made a later one skip.
        JobBlocked = "job-blocked";
        /// Warning: a job has been running for an hour, or a `pre_start` hook for ten minutes, and has no time limit.
        RunOverdue = "run-overdue";
        /// Warning: the volume of a sleeping service or scheduled job is on a host that is down or drained.
        VolumeUnavailable = "volume-unavailable";
        /// Warning: the last backup of a volume failed, or its settings cannot be applied.
        VolumeBackupFailed = "volume-backup-failed";
        /// Warning: a scheduled backup of a volume is overdue.
        VolumeBackupLate = "volume-backup-late";
        /// Warning: snapshots of a volume are missing or would be lost with its host, or a restore or a drill failed.
        VolumeBackupUnusable = "volume-backup-unusable";
        /// Warning: the containers of a volume have data that its backup leaves out.
        VolumeBackupIncomplete = "volume-backup-incomplete";
        /// Warning: the point-in-time copy for a backup will soon not fit on the volume's host.
        VolumeCopySpaceLow = "volume-copy-space-low";
        /// Warning: a backup target is damaged, or its check failed or is overdue.
        TargetUnhealthy = "target-unhealthy";
        /// Warning: the standby copy of a volume is missing or overdue, or the last attempt to update it failed.
        VolumeStandbyLate = "volume-standby-late";
        /// Warning: a host is drained with `--move-volumes`, and a volume could not be moved.
        VolumeMoveFailed = "volume-move-failed";
        /// Warning: a volume was deleted on its host outside Remuda.
        VolumeMissing = "volume-missing";
        /// Warning: the host of a volume is dead, and another host has a copy with the same ID, as a cloned machine does.
        VolumeCopyFound = "volume-copy-found";
        /// Warning: a replica has started without the data of a bind mount or an anonymous volume. It ends when that data is deleted or declared disposable. If the data is another replica's, it also ends when the replica writes its own.
        DataLeftBehind = "data-left-behind";
        /// Warning: a container with `on_partition: stop_after` was replaced, and its dead host has not confirmed that it stopped.
        SecondCopyPossible = "second-copy-possible";
        /// Warning: a service uses an object that a key which is limited to its stack may not use.
        ReferenceRejected = "reference-rejected";
        /// Critical: the ingress is enabled and has routes, but no proxy serves them.
        IngressDown = "ingress-down";
        /// Warning: a route has an error or a conflict, or its port is not published.
        RouteDisabled = "route-disabled";
        /// A route has no backend. It has the severity of the problem of its service.
        RouteDown = "route-down";
        /// Warning: no certificate covers the host name of a route with TLS, so clients get the default one.
        CertificateMissing = "certificate-missing";
        /// Warning: a certificate of the ingress expires soon.
        CertificateExpiring = "certificate-expiring";
        /// Critical: a certificate of the ingress has expired.
        CertificateExpired = "certificate-expired";
        /// Warning: a certificate could not be obtained or decrypted.
        CertificateFailed = "certificate-failed";
        /// Warning: the fleet's CA expires within 90 days. Critical once it has expired.
        CaExpiring = "ca-expiring";
        /// Warning: a removed server knows keys that have not been rotated since.
        KeysExposed = "keys-exposed";
        /// Warning: the last three attempts to send to a notifier have failed.
        NotifierFailing = "notifier-failing";
        /// Warning: users could not be checked at their login provider, so a disabled one keeps access.
        LoginCheckFailing = "login-check-failing";
        /// Warning: the last scheduled snapshot failed.
        SnapshotFailed = "snapshot-failed";
        /// Warning: snapshots are off, and the last backup is older than 7 days.
        BackupMissing = "backup-missing";
    }
}

impl ProblemKind {
    /// The [`crate::resource::status::StatusProblem::id`] of this problem of an object.
    pub fn id(self, object: &str) -> String {
        if object.is_empty() { self.name().to_owned() } else { format!("{}:{object}", self.name()) }
    }
}
