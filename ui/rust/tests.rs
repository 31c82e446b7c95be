//! Tests of the responses, with the embedded UI and with a directory.

mod status_ui {
    use std::fs;

    use bytes::Bytes;
    use http::{Request, Response, StatusCode};

    use crate::{Files, headers, respond};

    const HTML: (&str, &str) = ("accept", "text/html,*/*;q=0.8");

    fn parts(path: &str, headers: &[(&str, &str)]) -> http::request::Parts {
        let request = headers.iter().fold(Request::get(path), |request, (name, value)| request.header(*name, *value));
        request.body(()).unwrap().into_parts().0
    }

    fn get(files: &Files, path: &str, headers: &[(&str, &str)]) -> Option<Response<Bytes>> {
        respond(files, &parts(path, headers), true)
    }

    fn text(response: Option<Response<Bytes>>) -> Option<String> {
        response.map(|response| String::from_utf8_lossy(response.body()).into_owned())
    }

    #[test]
    fn the_ui_is_embedded_compressed_and_cacheable() {
        let files = Files::built_in();
        let index = text(get(&files, "/", &[])).unwrap();
        let script = index.split('"').find(|part| part.starts_with("/assets/") && part.ends_with(".js"));
        let script = script.expect("the UI is not embedded: install npm, and build with REMUDA_UI_REQUIRED=1");
        let gzip = get(&files, script, &[("accept-encoding", "br, gzip;q=0.5")]).unwrap();
        let plain = get(&files, script, &[("accept-encoding", "gzip;q=0")]).unwrap();
        assert!(gzip.headers()["content-encoding"] == "gzip" && !plain.headers().contains_key("content-encoding"));
        assert!(gzip.body().len() < plain.body().len());
        assert!(gzip.headers()["cache-control"].to_str().unwrap().contains("immutable"));
        let again = get(&files, script, &[("if-none-match", gzip.headers()["etag"].to_str().unwrap())]).unwrap();
        assert_eq!((again.status(), again.body().len()), (StatusCode::NOT_MODIFIED, 0));
    }

    #[test]
    fn without_the_ui_the_page_explains_how_to_add_it() {
        for files in [Files::Embedded(&[]), Files::Directory("/nonexistent".into())] {
            let page = text(get(&files, "/stacks", &[HTML])).unwrap();
            assert!(page.contains("npm ci") && page.contains("REMUDA_UI_DIR="), "{page}");
        }
    }

    #[test]
    fn a_directory_serves_deep_links_and_only_its_own_files() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("ui");
        fs::create_dir_all(directory.join("assets")).unwrap();
        for (name, content) in
            [("index.html", "in=__SIGNED_IN__"), ("assets/a.js", "a"), (".env", "x"), ("../key", "x")]
        {
            fs::write(directory.join(name), content).unwrap();
        }
        std::os::unix::fs::symlink("../key", directory.join("link")).unwrap();
        let files = Files::Directory(directory);
        assert_eq!(text(get(&files, "/stacks/shop/web", &[HTML])).as_deref(), Some("in=true"));
        assert_eq!(text(get(&files, "/assets/a.js", &[])).as_deref(), Some("a"));
        for path in ["/stacks", "/../key", "/%2e%2e/key", "/.env", "/link", &format!("/{}/key", root.path().display())]
        {
            assert_eq!(text(get(&files, path, &[])), None, "{path}");
        }
        for path in ["/v1/unknown", "/assets/old.js", "/hooks/a/b"] {
            assert_eq!(text(get(&files, path, &[HTML])), None, "{path}");
        }
    }

    #[test]
    fn a_websocket_must_come_from_the_same_host_and_port() {
        let is_foreign = |origin| {
            let all = [("host", "fleet.example:8443"), ("upgrade", "websocket"), ("origin", origin)];
            headers::is_foreign_upgrade(&parts("/", &all).headers)
        };
        assert!(!is_foreign("https://Fleet.example:8443"));
        assert!(["https://fleet.example", "https://other.example:8443", "null"].into_iter().all(is_foreign));
        assert!(!headers::is_foreign_upgrade(&parts("/", &[("upgrade", "websocket")]).headers));
    }
}
