//! Volumes that move, are backed up and fail over, while a client writes to the database on them.

mod archives;
mod backups;
mod database;
mod disaster;
mod drills;
mod moves;
mod protection;
mod site;
mod standby;
