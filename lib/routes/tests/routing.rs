//! The rule parser, path normalisation and the matcher.

mod proxy_routing {
    use std::sync::Arc;

    use proptest::prelude::*;
    use remuda_routes::*;

    fn route(name: &str, rule: &str, priority: i64) -> Route {
        let (rule, entry_points) = (traefik::parse(rule).unwrap(), vec![EntryPoint::HTTP]);
        Route { name: name.into(), entry_points, rule, priority, upstream: name.into(), ..Route::default() }
    }

    fn matches(rule: &str, url: &str) -> bool {
        Matcher::explain_url(&[route("r", rule, 0)], &format!("http://{url}")).unwrap().route.is_some()
    }

    #[test]
    fn rules_of_both_versions_match_what_traefik_documents() {
        for (rule, matching, other) in [
            ("Host(`A.test`)", "a.TEST.:80/", "b.test/"),
            ("Host(`a.test`, `b.test`)", "b.test/", "c.test/"),
            (r#"Host("a.test") && PathPrefix(`/api`)"#, "a.test/apis", "a.test/"),
            ("Host(`a.test`) || Host(`b.test`) && Path(`/x`)", "a.test/y", "b.test/y"),
            ("(Host(`a.test`) || Host(`b.test`)) && Path(`/x`)", "b.test/x", "a.test/y"),
            ("Host(`a.test`) && !PathPrefix(`/admin`)", "a.test/", "a.test/x/../%61dmin"),
            ("HostRegexp(`{name:[a-z]{2,3}}.a.test`)", "ab.a.test/", "ab.a.test.b.test/"),
            ("HostRegexp(`{name}.a.test`)", "x.a.test/", "x.y.a.test/"),
            ("hostregexp(`{host:.+}`) && Method(`get`) && Path(`/`)", "any.test/", "any.test/x"),
            (r"HostRegexp(`^[a-z]{2}\.a\.test$`)", "ab.a.test/", "abc.a.test/"),
            ("Path(`/users/{id:[0-9]+}`)", "a.test/users/12", "a.test/users/12/x"),
            ("PathPrefix(`/{lang:en|de}/`)", "a.test/de/x", "a.test/x/de/"),
            (r"PathRegexp(`\.png$`)", "a.test/a.png?x", "a.test/a.jpg"),
            ("Path(`/a b`)", "a.test/a%20b", "a.test/a%2520b"),
            ("Host(`*.a.test`)", "x.y.a.test/", "a.test/"),
            ("Host(`shop.*`)", "shop.a.test/", "shops.a.test/"),
            ("Query(`a`, `b c`)", "a.test/?a=x&%61=b+c", "a.test/?a=b"),
            ("Query(`a`)", "a.test/?a", "a.test/?a=b"),
            ("Query(`a=1`, `b={n:[0-9]+}`)", "a.test/?b=22&a=1", "a.test/?a=1&b=2x"),
            ("QueryRegexp(`a`, `^(x|y)$`)", "a.test/?a=y", "a.test/?a=y;b"),
        ] {
            assert!(matches(rule, matching), "{rule} should match {matching}");
            assert!(!matches(rule, other), "{rule} should not match {other}");
        }
    }

    #[test]
    fn an_invalid_rule_gets_an_error_that_names_the_problem() {
        for (rule, expected) in [
            ("", "expected a matcher"),
            ("Host(`a.test`) & Path(`/`)", "expected && or || at column 16"),
            ("Host('a.test')", "backticks"),
            ("Host(`a.test)", "closing backtick"),
            ("Host(``)", "not a valid host name"),
            ("Host(`a.test\r\nX: y`)", "not a valid host name"),
            ("Cookie(`a`)", "Cookie is not supported"),
            ("Query(`a`, `b`, `c`)", "takes a name and a value"),
            ("Path(`api`)", "start with a slash"),
            ("PathRegexp(`(`)", "unclosed group"),
            ("PathRegexp(`(a{999}){999}`)", "size limit"),
            (&"(".repeat(10_000), "nested"),
        ] {
            let error = traefik::parse(rule).unwrap_err();
            assert!(error.contains(expected), "{rule}: {error}");
        }
    }

    #[test]
    fn paths_are_normalised_or_rejected() {
        for (path, forwarded) in [
            ("/a/b", Some("/a/b")),
            ("/a/./b/../c", Some("/a/c")),
            ("/../..", Some("/")),
            ("//a///b/", Some("/a/b/")),
            ("/a/%2e%2E/%62", Some("/b")),
            ("/.well-known/x", Some("/.well-known/x")),
            ("/a%2fb%3f", Some("/a%2Fb%3F")),
            ("/a/..%2fb", None),
            ("/a/..;x/b", None),
            ("/a/..\\b", None),
            ("/a%00", None),
            ("/a%%32e", None),
            ("*", None),
        ] {
            assert_eq!(path::normalize(path).ok().as_ref().map(|path| &*path.forwarded), forwarded, "{path}");
        }
    }

    #[test]
    fn an_explanation_lists_the_routes_of_the_host_with_reasons() {
        let secure = Route { entry_points: vec![EntryPoint::HTTPS], ..route("secure", "Host(`a.test`)", 9) };
        let routes = [
            route("site", "Host(`a.test`)", 1),
            route("api", "Host(`*.test`) && PathPrefix(`/api/`)", 2),
            route("docs", "Host(`a.test`) && PathPrefix(`/docs`)", 3),
            route("elsewhere", "Host(`b.test`)", 4),
            secure,
        ];
        let explanation = Matcher::explain_url(&routes, "http://a.test/api/x").unwrap();
        let reasons: Vec<_> = explanation.candidates.iter().map(|c| format!("{}: {}", c.route, c.reason)).collect();
        let expected = [
            "secure: not served on http:80",
            "docs: the rule does not match",
            "api: selected",
            "site: api takes precedence",
        ];
        assert_eq!(reasons, expected);
        for path in ["/api%2Fx", "/api;v=1/x", "/api%5Cx"] {
            let error = Matcher::explain_url(&routes, &format!("http://a.test{path}")).unwrap_err();
            assert!(error.contains("two ways"), "{path}: {error}");
        }
    }

    #[test]
    fn claims_and_specificity_follow_hosts_and_paths() {
        let rule = |text| traefik::parse(text).unwrap();
        let subtree = Rule::and(vec![Rule::Host("A.test".into()), Rule::subtree("/api/")]);
        assert_eq!(subtree.claims(), rule("PathPrefix(`/api`) && Host(`a.test`)").claims());
        assert_eq!(rule("Host(`a.test`) && PathPrefix(`/`)").claims(), rule("Host(`a.test`)").claims());
        let ranked = ["PathPrefix(`/long/path`)", "Host(`*.test`)", "Host(`a.test`)", "Host(`a.test`) && Path(`/a`)"];
        assert!(ranked.map(|text| rule(text).specificity()).is_sorted_by(|a, b| a < b));
    }

    #[test]
    fn text_that_would_break_a_header_is_rejected() {
        let header = |name: &str, value: &str| {
            Middleware::Headers(Headers { response: [(name.into(), value.into())].into(), ..Headers::default() })
        };
        let users = vec![User::parse("a:{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M=").unwrap()];
        for middleware in [
            header("X-A", "b\r\nSet-Cookie: c"),
            header("X A", "b"),
            header("Content-Length", "0"),
            Middleware::BasicAuth { users, realm: Some("a\", b=\"".into()), remove_header: false, user_header: None },
            Middleware::StripPrefix { prefixes: vec!["/a\n".into()] },
            Middleware::RedirectScheme { scheme: "javascript".into(), port: None, permanent: false },
        ] {
            let route = Route { middlewares: vec![middleware], ..route("r", "Path(`/`)", 0) };
            assert!(route.validate().is_err(), "{route:?}");
        }
        assert!(Cookie { name: "a; Domain=b".into(), ..Cookie::default() }.validate().is_err());
        assert!(!User::parse("a:hunter2").unwrap_err().contains("hunter2"));
    }

    #[test]
    fn the_stored_form_of_a_route_does_not_change() {
        let stored = r#"{"name":"r","entry_points":[{"port":80,"protocol":"http"}],"rule":{"and":[{"host":"a.test"},{"path_prefix":"/a"}]},"upstream":"r"}"#;
        assert_eq!(serde_json::to_string(&route("r", "Host(`a.test`) && PathPrefix(`/a`)", 0)).unwrap(), stored);
    }

    #[test]
    fn repeated_slashes_can_be_kept() {
        for (path, forwarded) in [("//a///b/", "//a///b/"), ("/a//../b", "/a/b"), ("/a//b/.", "/a//b/"), ("/", "/")] {
            assert_eq!(path::normalize_with(path, true).unwrap().forwarded, forwarded);
        }
    }

    #[test]
    fn a_stream_route_accepts_only_what_a_stream_has() {
        let on = |protocol, rule: &str, middlewares| {
            let entry_points = vec![EntryPoint { port: 5432, protocol }];
            Route { entry_points, middlewares, ..route("r", rule, 0) }
        };
        let allowed = vec![Middleware::IpAllowList { ranges: vec!["10.0.0.0/8".parse().unwrap()] }];
        for route in [on(Protocol::Tcp, "HostSNI(`*`)", vec![]), on(Protocol::Sni, "HostSNI(`a.test`)", allowed)] {
            assert!(route.validate().is_ok() && route.needs_feature(), "{route:?}");
        }
        assert!(!on(Protocol::Sni, "HostSNI(`a.test`)", vec![]).needs_feature());
        assert!(on(Protocol::Tcp, "HostSNI(`a.test`)", vec![]).validate().is_err());
        assert!(on(Protocol::Https, "ALPN(`h2`)", vec![]).validate().is_err());
        assert!(on(Protocol::Tls, "ALPN(`h2`)", vec![Middleware::Cors(Box::default())]).validate().is_err());
    }

    fn rules() -> impl Strategy<Value = Rule> {
        let leaf = prop_oneof![
            r"(\*\.)?[ab](\.[ab]){0,2}".prop_map(Rule::Host),
            "/[ab]{0,2}".prop_map(Rule::PathPrefix),
            "/[ab]{0,2}".prop_map(Rule::Path),
        ];
        leaf.prop_recursive(3, 12, 3, |inner| {
            let several = prop::collection::vec(inner.clone(), 2..4);
            prop_oneof![
                several.clone().prop_map(Rule::And),
                several.prop_map(Rule::Or),
                inner.prop_map(|rule| Rule::Not(rule.into()))
            ]
        })
    }

    fn evaluate(rule: &Rule, host: &str, path: &str) -> bool {
        match rule {
            Rule::Host(name) => name.strip_prefix('*').map_or(name == host, |suffix| host.ends_with(suffix)),
            Rule::Path(expected) => path == expected,
            Rule::PathPrefix(prefix) => path.starts_with(prefix),
            Rule::Not(rule) => !evaluate(rule, host, path),
            Rule::And(rules) => rules.iter().all(|rule| evaluate(rule, host, path)),
            Rule::Or(rules) => rules.iter().any(|rule| evaluate(rule, host, path)),
            other => panic!("{other} is not generated"),
        }
    }

    proptest! {
        #[test]
        fn the_index_agrees_with_a_linear_search(
            rules in prop::collection::vec((rules(), 0..3_i64), 0..10),
            host in r"[ab](\.[ab]){0,2}",
            path in "/[ab]{0,2}",
        ) {
            let routes: Vec<_> = rules.iter().enumerate().map(|(n, (rule, priority))| route(&n.to_string(), &rule.to_string(), *priority)).collect();
            let matcher = Matcher::new(routes.iter().map(|route| Arc::new(CompiledRoute::new(route).unwrap())));
            let request = Request::bare(EntryPoint::HTTP, &host, [127, 0, 0, 1].into());
            let expected = (0..rules.len()).filter(|n| evaluate(&rules[*n].0, &host, &path)).min_by_key(|n| -rules[*n].1);
            prop_assert_eq!(matcher.find_decoded(&request, path.as_bytes()), expected);

            let mut copy = matcher.clone();
            (0..routes.len()).step_by(2).for_each(|n| copy.remove(n, &CompiledRoute::new(&routes[n]).unwrap()));
            let odd = (1..rules.len()).step_by(2).filter(|n| evaluate(&rules[*n].0, &host, &path)).min_by_key(|n| -rules[*n].1);
            prop_assert_eq!(copy.find_decoded(&request, path.as_bytes()), odd);
            prop_assert_eq!(matcher.find_decoded(&request, path.as_bytes()), expected);
        }

        #[test]
        fn a_forwarded_path_is_stable_and_has_no_dot_segment(path in r"/(/|\.|a|%2e|%2F|%25|%5c|;|2e){0,12}") {
            if let Ok(first) = path::normalize(&path) {
                prop_assert!(first.forwarded.split('/').all(|segment| segment != "." && segment != ".."));
                prop_assert_eq!(&path::normalize(&first.forwarded).unwrap(), &first);
            }
        }

        #[test]
        fn an_update_leads_from_one_configuration_to_the_other(
            old in prop::collection::btree_map("[a-e]", "[xy]", 0..5),
            new in prop::collection::btree_map("[a-e]", "[xy]", 0..5),
        ) {
            let [mut config, new] = [old, new].map(|challenges| Config { challenges, ..Config::default() });
            config.apply(Update::between(Some(&config), &new));
            prop_assert_eq!(&config, &new);
            prop_assert_eq!(Update::between(Some(&config), &new), Update::default());
        }
    }
}
