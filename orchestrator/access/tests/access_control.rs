//! The limits of the audit log, memberships, the decisions of hooks, and what a limited caller sees of volumes.

mod access_control {
    use std::sync::Arc;

    use remuda_access::audit::{ANONYMOUS, Log};
    use remuda_access::{Actor, ActorKind, Caller, Grant, Identity, Rights, hook, volumes};
    use remuda_api::access::{AuditEntry, AuditResult, AuditRetention, HookAction, MemberKind, Role};
    use remuda_api::moment::rfc3339;
    use remuda_decide::state::{Member, State, Volume};

    const RETENTION: AuditRetention = AuditRetention { max_age_s: 3600, max_entries: 1000 };

    fn record(log: &mut Log, (actor, source): (&str, &str), object: &str, result: AuditResult, now_ms: u64) {
        let (actor, source, object, time) = (actor.into(), source.into(), object.into(), rfc3339(now_ms));
        let entry = AuditEntry { actor, source, object, result, time, count: 1, ..AuditEntry::default() };
        log.record(entry, now_ms, RETENTION);
    }

    #[test]
    fn a_flood_is_counted_in_few_entries_and_writes() {
        let mut log = Log::default();
        for number in 0..30_000 {
            let source = format!("10.0.{}.{}", number / 256, number % 256);
            record(&mut log, (ANONYMOUS, &source), &"x".repeat(number % 2000), AuditResult::Denied, 0);
            record(&mut log, ("key:ci", &source), &number.to_string(), AuditResult::Denied, 0);
        }
        let entries = log.entries();
        let own: Vec<_> = entries.iter().filter(|entry| entry.actor == "key:ci").collect();
        assert_eq!((own.len(), own.iter().map(|entry| entry.count).sum::<u64>()), (201, 30_000));
        assert_eq!(
            entries.iter().filter(|entry| entry.actor == ANONYMOUS).map(|entry| entry.count).max(),
            Some(29_900)
        );
        assert_eq!(log.take_unsaved().len(), 302);
        record(&mut log, (ANONYMOUS, "10.9.9.9"), "", AuditResult::Denied, 0);
        assert_eq!(log.take_unsaved().len(), 1);
    }

    #[test]
    fn a_long_flood_displaces_only_its_own_entries() {
        let mut log = Log::default();
        record(&mut log, ("user:ann", "a"), "kept", AuditResult::Ok, 0);
        record(&mut log, ("user:bob", "b"), "kept", AuditResult::Denied, 0);
        record(&mut log, (ANONYMOUS, "c"), "kept", AuditResult::Denied, 0);
        for number in 0..2_000 {
            for actor in ["key:ci", ANONYMOUS] {
                record(&mut log, (actor, "d"), &number.to_string(), AuditResult::Denied, number * 1000);
            }
        }
        let entries = log.entries();
        assert_eq!((entries.len(), entries.iter().filter(|entry| entry.object == "kept").count()), (351, 3));
    }

    #[test]
    fn successful_requests_do_not_displace_those_of_other_users() {
        let mut log = Log::default();
        for _ in 0..100 {
            record(&mut log, ("user:ann", "a"), "kept", AuditResult::Ok, 0);
        }
        for number in 0..3_000 {
            record(&mut log, ("user:bob", "b"), "", AuditResult::Ok, 0);
            record(&mut log, (&format!("hook:{number}"), "b"), "", AuditResult::Ok, 0);
        }
        let entries = Log::of(log.entries().into_iter().map(Arc::unwrap_or_clone)).entries();
        assert_eq!((entries.len(), entries.iter().filter(|entry| entry.object == "kept").count()), (1000, 100));
        assert_eq!(entries.last().map(|entry| entry.actor.as_str()), Some("hook:2999"));
    }

    #[test]
    fn old_entries_expire_and_their_ids_are_not_used_again() {
        let mut log = Log::default();
        for now_ms in [0, 1000, 2000] {
            record(&mut log, ("user:ann", "a"), "", AuditResult::Ok, now_ms);
        }
        log.take_unsaved();
        log.expire(3_600_500, RETENTION);
        assert_eq!(log.take_unsaved(), [(1, None)]);
        log.expire(u64::from(u32::MAX), RETENTION);
        let mut reopened = Log::of(log.entries().into_iter().map(Arc::unwrap_or_clone));
        record(&mut reopened, ("user:ann", "a"), "", AuditResult::Ok, 0);
        assert_eq!(reopened.entries().iter().map(|entry| entry.id).collect::<Vec<_>>(), [3, 4]);
    }

    #[test]
    fn a_user_has_the_highest_role_of_their_own_and_their_groups() {
        let mut state = State::default();
        for (kind, name, role) in [
            (MemberKind::User, "ann", Role::ReadOnly),
            (MemberKind::Group, "ops", Role::Member),
            (MemberKind::Group, "bob", Role::Owner),
        ] {
            let member = Arc::new(Member { kind, name: name.into(), role, created_ms: 0 });
            Arc::make_mut(&mut state.access).members.insert(Member::id(kind, name), member);
        }
        let role = |name: &str, groups: &[&str]| {
            let rights = Rights::User { groups: groups.iter().map(|group| (*group).to_owned()).collect() };
            let actor = Actor { kind: ActorKind::User, name: name.into() };
            let identity = Identity { actor, is_admin: false, rights, digest: String::new(), expires_ms: None };
            identity.grant_in(&state).map(|grant| grant.role)
        };
        let roles = [role("ann", &[]), role("ann", &["ops"]), role("bob", &["ann"])];
        assert_eq!(roles, [Some(Role::ReadOnly), Some(Role::Member), None]);
    }

    #[test]
    fn a_limited_caller_sees_no_volume_of_another_stack_in_the_error_of_a_backup() {
        let mut state = State::default();
        for stack in ["shop", "blog"] {
            let mut volume = Volume { name: format!("{stack}_data"), stack: stack.into(), ..Volume::default() };
            volume.backup.target = "nas".into();
            volume.backup.attempts.error = "copy volume shop_data and volume blog_data: no space".into();
            state.volumes.insert(volume.name.clone(), Arc::new(volume));
        }
        let (actor, rights) = (Actor { kind: ActorKind::User, name: "ann".into() }, Rights::User { groups: [].into() });
        let identity =
            Identity { actor: actor.clone(), is_admin: false, rights, digest: String::new(), expires_ms: None };
        let grant = Grant { role: Role::Member, host_access: false, stacks: Some(["shop".to_owned()].into()) };
        let caller = Caller { key: "ann".into(), actor, identity, grant, host_access: false, is_admin: false };
        let volume = &state.volumes["shop_data"];
        let mut details = remuda_decide::volumes::adopt::details(&state, volume);
        volumes::limit_details(&caller, &state, &mut details);
        for backup in [details.backup, volumes::view(&caller, &state, volume).backup] {
            assert_eq!(backup.unwrap().error.unwrap(), "copy volume shop_data and volume [hidden]: no space");
        }
    }

    #[test]
    fn a_step_stays_within_its_bounds_and_keeps_its_direction() {
        let by = |step, current| hook::scaled(HookAction::ScaleBy { step, min: 2, max: 5 }, current).unwrap();
        assert_eq!([by(2, 2), by(2, 4), by(2, 9), by(-2, 3), by(-2, 0), by(i32::MIN, 9)], [4, 5, 9, 2, 0, 2]);
    }

    #[test]
    fn only_a_push_of_the_services_tag_or_an_unknown_body_redeploys() {
        for (body, is_unrelated) in [
            ("", false),
            (r#"{"ref": "main"}"#, false),
            (r#"{"push_data": {"tag": "latest"}}"#, false),
            (r#"{"push_data": {"tag": "dev"}}"#, true),
            (r#"{"events": [{"action": "push", "target": {"tag": "latest"}}]}"#, false),
            (r#"{"events": [{"action": "pull", "target": {"tag": "latest"}}]}"#, true),
            (r#"{"type": "PUSH_ARTIFACT", "event_data": {"resources": [{"tag": "latest"}]}}"#, false),
            (r#"{"type": "PULL_ARTIFACT", "event_data": {"resources": [{"tag": "latest"}]}}"#, true),
            (r#"{"updated_tags": ["dev"]}"#, true),
        ] {
            assert_eq!(hook::is_unrelated(body.as_bytes(), Some("localhost:5000/app")), is_unrelated, "{body}");
        }
    }
}
