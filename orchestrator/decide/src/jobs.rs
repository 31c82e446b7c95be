//! Containers that finish: scheduled jobs, and services that run once.

pub mod cron;
pub mod imported;
pub(crate) mod one_shot;
pub mod time_limit;

#[cfg(test)]
pub(crate) mod tests {
    pub(crate) mod jobs;
    pub(crate) mod one_shot;
}
