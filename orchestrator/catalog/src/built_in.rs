//! The catalog in `builtin/`, which is compiled into the server.

use std::sync::{Arc, LazyLock};

use remuda_api::catalog::BUILT_IN;

use crate::snapshot::{Contents, Snapshot};

macro_rules! files {
    ($($entry:literal / $version:literal),*) => {
        [$(
            files!($entry => "config.yml"),
            files!($entry => concat!($version, "/docker-compose.yml.tpl")),
            files!($entry => concat!($version, "/rancher-compose.yml")),
        )*]
    };
    ($entry:literal => $file:expr) => {
        (concat!("templates/", $entry, "/", $file), include_str!(concat!("../builtin/templates/", $entry, "/", $file)))
    };
}

pub(crate) fn snapshot() -> Arc<Snapshot> {
    static SNAPSHOT: LazyLock<Arc<Snapshot>> = LazyLock::new(|| {
        let files = files!("gitea" / "0", "postgres" / "1", "redis" / "1", "whoami" / "0", "wordpress" / "1");
        let files = files.into_iter().map(|(path, text)| (path.to_owned(), text.to_owned())).collect();
        Arc::new(Snapshot::new(BUILT_IN, Contents { files, ..Contents::default() }))
    });
    SNAPSHOT.clone()
}

#[cfg(test)]
mod catalog_tests {
    use remuda_api::catalog::CatalogInstall;
    use remuda_storage::vault::Vault;

    use crate::install::Job;

    #[test]
    fn every_built_in_entry_loads_without_a_warning() {
        let (snapshot, vault) = (super::snapshot(), Vault::of(&[7; 32]));
        assert_eq!((snapshot.entries.len(), &snapshot.warnings[..]), (5, &[][..]));
        for entry in &snapshot.entries {
            let questions = snapshot.describe(entry, entry.version("").unwrap()).unwrap().questions;
            let open = questions.into_iter().filter(|question| question.default.is_empty());
            let answer = |kind: &str| if kind == "password" { "a $b\"" } else { "4000" }.to_owned();
            let answers = open.map(|question| (question.variable, answer(&question.kind))).collect();
            let request = CatalogInstall { answers, ..CatalogInstall::default() };
            let job = Job {
                snapshot: &snapshot,
                entry,
                stack: "s",
                request: &request,
                installed: None,
                undone: &[],
                vault: &vault,
            };
            let prepared = job.prepare().unwrap().unwrap();
            assert!(prepared.warnings.is_empty(), "{:?}", prepared.warnings);
            let secrets = prepared.spec.secrets.values().map(|secret| &secret.content.as_ref().unwrap().0[..]);
            let has_password = request.answers.values().any(|given| *given == answer("password"));
            assert_eq!(Vec::from_iter(secrets), Vec::from_iter(has_password.then_some(answer("password").as_bytes())));
            assert!(prepared.spec.services.values().any(|service| !service.ports.is_empty()), "{}", entry.summary.name);
        }
    }
}
