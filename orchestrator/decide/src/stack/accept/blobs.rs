//! Files that containers find secrets and configs in: at a path of their own, and of something that is there.

use remuda_api::blob::{BlobKind, FILES_PER_SERVICE_MAX as FILES_MAX};
use remuda_api::spec::ServiceSpec;

use super::{Faults, shown};
use crate::state::State;

const MODE_MAX: u32 = 0o7777;

pub(super) fn check(state: &State, name: &str, service: &ServiceSpec, faults: &mut Faults) {
    let base = format!("services.{}", shown(name));
    let mut targets: Vec<&str> = service.engine.mounts.iter().map(|mount| mount.target.as_str()).collect();
    for (kind, files) in [(BlobKind::Secret, &service.secrets), (BlobKind::Config, &service.configs)] {
        let base = format!("{base}.{}", kind.plural());
        if files.len() > FILES_MAX {
            faults.add(base, format!("has {} files; the limit for a service is {FILES_MAX}", files.len()));
            continue;
        }
        for (index, file) in files.iter().enumerate() {
            let at = |field: &str| format!("{base}[{index}].{field}");
            if !is_file_path(&file.target) {
                faults
                    .add(at("target"), format!("`{}` must be an absolute file path without `:`", shown(&file.target)));
            }
            if targets.contains(&file.target.as_str()) {
                faults.add(at("target"), format!("`{}` is mounted twice", shown(&file.target)));
            }
            if file.mode > MODE_MAX {
                faults
                    .add(at("mode"), format!("{:o} is not a valid file mode: the maximum is {MODE_MAX:o}", file.mode));
            }
            if !file.blob.is_empty() && !state.blobs.contains_key(&file.blob) {
                let why = format!("{} `{}` was removed: deploy the stack again", kind.name(), shown(&file.blob));
                faults.add(at("source"), why);
            }
            targets.push(&file.target);
        }
    }
}

fn is_file_path(path: &str) -> bool {
    let is_part = |part: &str| !part.is_empty() && part != "." && part != "..";
    path.strip_prefix('/').is_some_and(|rest| rest.split('/').all(is_part)) && !path.contains(['\0', ':'])
}

#[cfg(test)]
mod tests {
    use remuda_api::blob::BlobFile;
    use remuda_api::engine::{EngineSpec, Mount};

    use super::*;

    #[test]
    fn every_file_has_a_path_of_its_own() {
        let at = |target: &str| BlobFile { target: target.into(), ..BlobFile::default() };
        let mount = Mount { target: "/data".into(), ..Mount::default() };
        let bad = BlobFile { mode: 0o10000, blob: "secret/db@1".into(), ..at("/run/secrets/c") };
        let service = ServiceSpec {
            engine: EngineSpec { mounts: vec![mount], ..EngineSpec::default() },
            secrets: vec![at("/run/secrets/a"), at("b"), at("/x/../b"), at("/b/"), at("/data"), bad],
            configs: vec![at("/a"), at("/run/secrets/a")],
            ..ServiceSpec::default()
        };
        let mut faults = Faults::default();
        check(&State::default(), "web", &service, &mut faults);
        let fields: Vec<&str> =
            faults.list.iter().map(|fault| fault.field.trim_start_matches("services.web.")).collect();
        let expected = [
            "secrets[1].target",
            "secrets[2].target",
            "secrets[3].target",
            "secrets[4].target",
            "secrets[5].mode",
            "secrets[5].source",
            "configs[1].target",
        ];
        assert_eq!(fields, expected);
    }
}
