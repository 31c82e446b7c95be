//! Volumes that move, are backed up and fail over, while a client writes to the database on them.

mod archives;
mod backups;
mod database;
mod disaster;
mod moves;
mod site;
mod standby;
