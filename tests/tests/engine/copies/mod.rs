//! Volume tasks and requests with real rsync, tar and restic. One host is both the sender and the receiver.

mod archives;
mod backups;
mod disks;
mod drills;
mod rest;
mod rig;
mod snapshots;
mod stops;
mod transfers;
