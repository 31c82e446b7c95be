//! A catalog in a real git repository, and a web server on loopback that asks for a password.

use std::path::PathBuf;
use std::process::Command;

use axum::http::{HeaderMap, StatusCode, Uri};
use base64::Engine;

pub const PASSWORD: &str = "t0ken-of-ann";

pub struct Repository(tempfile::TempDir);

impl Repository {
    /// It has entry `Shop` in version 1.0.
    pub fn new() -> Repository {
        let repository = Repository(tempfile::tempdir().unwrap());
        repository.git(&["init", "--quiet"]);
        repository
            .write("templates/Shop/config.yml", "name: The shop\ndescription: Sells horses for 5 $\ncategory: Web\n");
        repository.write("templates/Shop/README.md", "# Shop\n");
        repository.add_version(0, "1.0", "");
        repository
    }

    pub fn path(&self) -> PathBuf {
        self.0.path().to_owned()
    }

    pub fn write(&self, path: &str, text: &str) {
        let path = self.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    /// `more` is a further line of the `catalog:` block.
    pub fn add_version(&self, directory: u32, label: &str, more: &str) {
        let compose = "services:
  web:
    command: [sleep, '86400']
    environment: {RELEASE: '{{ .Release.Version }}', PASSWORD: '${DB_LOGIN}', COLOR: '${COLOR}'}
";
        let rancher = format!(
            "catalog:\n  version: '{label}'\n  {more}\n  questions:\n  - {{variable: DB_LOGIN, type: password, required: true}}\n  \
             - {{variable: COLOR, type: enum, options: [red, blue], default: red}}\n"
        );
        self.write(&format!("templates/Shop/{directory}/docker-compose.yml.tpl"), compose);
        self.write(&format!("templates/Shop/{directory}/rancher-compose.yml"), &rancher);
        self.commit();
    }

    pub fn commit(&self) {
        self.git(&["add", "."]);
        self.git(&["-c", "user.name=Ann", "-c", "user.email=ann@example.org", "commit", "--quiet", "-m", "change"]);
        self.git(&["update-server-info"]);
    }

    fn git(&self, arguments: &[&str]) {
        let output = Command::new("git").args(arguments).current_dir(self.path()).output().expect("git is installed");
        assert!(output.status.success(), "git {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Serves its files to user `ann`, and returns `HOST:PORT`.
    pub async fn serve(&self) -> String {
        let (root, encoded) =
            (self.path(), base64::engine::general_purpose::STANDARD.encode(format!("ann:{PASSWORD}")));
        let file = move |uri: Uri, headers: HeaderMap| async move {
            if headers.get("authorization").is_none_or(|value| *value != format!("Basic {encoded}")) {
                return Err(StatusCode::UNAUTHORIZED);
            }
            std::fs::read(root.join(".git").join(uri.path().trim_start_matches('/'))).map_err(|_| StatusCode::NOT_FOUND)
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move { axum::serve(listener, axum::Router::new().fallback(file)).await });
        address
    }
}
