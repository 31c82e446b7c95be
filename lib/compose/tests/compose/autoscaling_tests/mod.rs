//! `idle`, `autoscale`, `scale_policy`, `schedule` and the labels of other schedulers.

use remuda_api::scaling::{Autoscale, Overlap, Schedule};
use remuda_api::spec::{RestartPolicy, ServiceMode};

use crate::common::{assert_prints_what_it_means, both, loaded, notices, problems, web_file};

fn web(keys: &str) -> remuda_api::spec::ServiceSpec {
    let spec = loaded(&web_file(keys)).spec;
    assert_prints_what_it_means(&spec);
    spec.services["web"].clone()
}

#[test]
fn targets_and_times_are_read_with_their_units() {
    let service = web("x-remuda: {idle: 10m, autoscale: {min: 2, max: 9, cpu: 70%, memory: 512M, stabilization: 30s}}");
    let targets = Autoscale { cpu_percent: Some(70), memory_bytes: Some(512 << 20), ..Autoscale::default() };
    let expected = Autoscale { min: 2, max: 9, stabilization_ms: 30_000, ..targets };
    assert_eq!((service.idle_ms, service.autoscale.as_deref()), (Some(600_000), Some(&expected)));
    assert_eq!(web("x-remuda: {autoscale: {max: 2, memory: 80}}").autoscale.unwrap().memory_percent, Some(80));
}

#[test]
fn a_scale_policy_takes_precedence_over_the_scale() {
    let spec = both("web: {image: nginx}\n", "web: {scale: 4, scale_policy: {min: 2, max: 6, increment: 2}}\n");
    let expected = Autoscale { min: 2, max: 6, increment: Some(2), ..Autoscale::default() };
    assert_eq!(spec.services["web"].autoscale.as_deref(), Some(&expected));
    assert_eq!(spec.services["web"].mode, ServiceMode::Replicated { replicas: Some(2) });
}

#[test]
fn a_schedule_makes_a_job_that_is_not_retried_unless_it_asks() {
    let service = web("x-remuda: {schedule: '30 3 * * *'}");
    assert_eq!((service.job, service.restart), (true, RestartPolicy::Never));
    let service =
        web("restart: on-failure:2\nx-remuda: {schedule: {cron: '@daily', time_zone: Asia/Tokyo, overlap: queue}}");
    let (cron, time_zone) = ("@daily".to_owned(), "Asia/Tokyo".to_owned());
    let expected = Schedule { cron, time_zone, overlap: Overlap::Queue, ..Schedule::default() };
    assert_eq!((service.restart, service.schedule.as_deref()), (RestartPolicy::OnFailure, Some(&expected)));
}

#[test]
fn the_labels_of_other_schedulers_are_used_or_explained() {
    let labels = "swarm.cronjob.enable: 'true', swarm.cronjob.schedule: 'CRON_TZ=Asia/Tokyo 0 4 * * *'";
    let service = web(&format!("deploy: {{replicas: 0, labels: {{{labels}, swarm.cronjob.replicas: '3'}}}}"));
    let schedule = service.schedule.unwrap();
    assert_eq!(
        (&*schedule.cron, &*schedule.time_zone, schedule.overlap),
        ("0 4 * * *", "Asia/Tokyo", Overlap::Replace)
    );
    assert_eq!(service.mode, ServiceMode::Replicated { replicas: Some(3) });
    assert_eq!(web("labels: {cron.schedule: '0 0 4 * * ?'}").schedule.unwrap().cron, "0 0 4 * * ?");
    for (keys, expected) in [
        ("labels: {cron.schedule: '0 0 4 * * ?', cron.action: restart}", "only `cron.action: start`"),
        ("labels: {cron.schedule: '0 4 * * *'}", "six fields"),
        ("restart: always\nlabels: {cron.schedule: '@daily'}", "nothing to start"),
    ] {
        let (service, found) = (web(keys), notices(&web_file(keys)));
        assert!(service.schedule.is_none() && found.iter().any(|line| line.contains(expected)), "{keys}: {found:?}");
    }
}

#[test]
fn mistakes_are_reported_at_their_key() {
    for (keys, expected) in [
        ("idle: 10", "x-remuda.idle"),
        ("autoscale: {cpu: 70%}", "needs `max`"),
        ("autoscale: {max: 3}", "at least one of"),
        ("autoscale: {min: 0, max: 3, cpu: 1}", "also set `idle`"),
        ("autoscale: {min: 4, max: 3, cpu: 1}", "less than `min`"),
        ("autoscale: {max: 3, cpu: 0.7}", "a percentage"),
        ("autoscale: {max: 3, cpu: 70}, scale_policy: {min: 1}", "remove one"),
        ("schedule: {time_zone: UTC}", "needs `cron`"),
        ("schedule: {cron: '@daily', overlap: never}", "`skip`"),
    ] {
        let found = problems(&web_file(&format!("x-remuda: {{{keys}}}")));
        assert!(found.iter().any(|line| line.contains(expected)), "{keys}: {found:?}");
    }
}
