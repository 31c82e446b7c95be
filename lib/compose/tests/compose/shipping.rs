//! Bind mounts of project files that are copied to the hosts.

use remuda_api::blob::{CONTENT_MAX_BYTES, Content, check_name};
use remuda_api::spec::StackSpec;
use remuda_compose::{LocalFile, SHIPPED_FILES_MAX};

use crate::common::{STACK, loaded, notices, problems, web_file};

fn project(path: &str) -> Result<Vec<LocalFile>, String> {
    let file = |path: &str, mode, bytes| LocalFile {
        path: path.into(),
        content: Content(vec![b'x'; bytes]),
        mode,
        uid: 1000,
        gid: 1001,
    };
    match path.trim_start_matches("/srv/app/") {
        "app.conf" => Ok(vec![file("", 0o664, 3)]),
        "conf" => Ok(vec![file("sites/a", 0o644, 1), file("run.sh", 0o755, 1), file(".pass", 0o600, 0)]),
        "large" => Ok(vec![file("", 0o644, CONTENT_MAX_BYTES + 1)]),
        "many" => Ok((0..=SHIPPED_FILES_MAX).map(|n| file(&n.to_string(), 0o644, 1)).collect()),
        "empty" => Ok(Vec::new()),
        other if other.starts_with("half") => Ok(vec![file("", 0o644, CONTENT_MAX_BYTES)]),
        _ => Err("it does not exist".into()),
    }
}

/// The stack after copying, and the warnings or errors of that step.
fn shipped(text: &str) -> (StackSpec, Result<Vec<String>, Vec<String>>) {
    let mut loaded = loaded(text);
    let result = match loaded.ship(&project) {
        Ok(notices) => Ok(notices.iter().map(ToString::to_string).collect()),
        Err(problems) => Err(problems.iter().map(ToString::to_string).collect()),
    };
    (loaded.spec, result)
}

fn mounts(spec: &StackSpec) -> Vec<String> {
    spec.services["web"].engine.mounts.iter().map(|mount| format!("{} {}", mount.kind, mount.target)).collect()
}

#[test]
fn a_read_only_file_becomes_a_config() {
    let text = web_file("volumes: ['./app.conf:/etc/app.conf:ro']");
    let (spec, result) = shipped(&text);
    assert_eq!((mounts(&spec), result, notices(&text)), (vec![], Ok(vec![]), vec![]));
    let [file] = &spec.services["web"].configs[..] else { panic!("{spec:?}") };
    assert_eq!((file.target.as_str(), file.mode, file.uid), ("/etc/app.conf", 0o444, 0));
    assert_eq!(spec.configs[&file.source].content, Some(Content(b"xxx".to_vec())));
}

#[test]
fn a_directory_hides_the_images_files_and_keeps_private_files_private() {
    let (spec, _) = shipped(&web_file("volumes: ['./conf:/etc/app:ro']"));
    assert_eq!(mounts(&spec), ["tmpfs /etc/app"]);
    let web = &spec.services["web"];
    let files = web.configs.iter().chain(&web.secrets).map(|file| (file.target.as_str(), file.mode, file.uid));
    let expected = [("/etc/app/run.sh", 0o555, 0), ("/etc/app/sites/a", 0o444, 0), ("/etc/app/.pass", 0o600, 1000)];
    assert_eq!((files.collect::<Vec<_>>(), web.secrets.len()), (expected.to_vec(), 1));
    for (key, blob) in spec.configs.iter().chain(&spec.secrets) {
        assert_eq!((check_name(key), check_name(&blob.full_name(STACK, key))), (Ok(()), Ok(())), "{key}");
    }
}

#[test]
fn a_deeper_mount_covers_the_copied_files() {
    let (spec, _) =
        shipped(&web_file("volumes: ['./conf:/etc/app:ro', '/etc/app/sites', './app.conf:/etc/app/run.sh:ro']"));
    let configs = &spec.services["web"].configs;
    assert!(configs.len() == 1 && configs[0].source.starts_with("app.conf-"), "{configs:?}");
    assert_eq!(mounts(&spec), ["volume /etc/app/sites", "tmpfs /etc/app"]);
}

#[test]
fn other_mounts_stay_bind_mounts() {
    for (keys, warnings) in [
        ("volumes: ['./app.conf:/a']", 1),
        ("volumes: ['/srv/app/app.conf:/a:ro']", 0),
        ("volumes: ['../app.conf:/a:ro']", 1),
        ("volumes: ['./app.conf:/a:ro']\nx-remuda: {ship_mounts: false}", 1),
    ] {
        let text = web_file(keys);
        assert_eq!((mounts(&shipped(&text).0), notices(&text).len()), (vec!["bind /a".into()], warnings), "{keys}");
    }
    for written in ["./conf", "./conf/sites", "."] {
        let text =
            web_file("volumes: ['./conf:/a:ro']") + &format!("  writer: {{image: x, volumes: ['{written}:/b']}}");
        assert_eq!(mounts(&shipped(&text).0), ["bind /a"], "{written}");
    }
}

#[test]
fn a_writable_mount_is_copied_on_request() {
    let file = |choice: &str| {
        web_file(&format!("volumes: ['./app.conf:/a', './conf:/b']\nx-remuda: {{ship_mounts: {choice}}}"))
    };
    assert_eq!(mounts(&shipped(&file("true")).0), ["tmpfs /b"]);
    assert_eq!(mounts(&shipped(&file("[/a]")).0), ["bind /b"]);
    let found = problems(&file("[/c]"));
    assert!(found.len() == 1 && found[0].contains("`/c` is not the target of a bind mount"), "{found:?}");
}

#[test]
fn what_cannot_be_copied_is_a_warning_unless_the_file_asks_for_it() {
    for (source, why) in
        [("large", "larger than 500 KiB"), ("many", "more than 64 files"), ("empty", "no files"), ("gone", "not exist")]
    {
        let is_reason = |lines: &Vec<String>| {
            lines.len() == 1 && lines[0].starts_with("compose.yml:4:15") && lines[0].contains(why)
        };
        let keys = format!("volumes: ['./{source}:/a:ro']");
        let (spec, result) = shipped(&web_file(&keys));
        assert!(mounts(&spec) == ["bind /a"] && result.as_ref().is_ok_and(is_reason), "{result:?}");
        let (_, result) = shipped(&web_file(&format!("{keys}\nx-remuda: {{ship_mounts: true}}")));
        assert!(result.as_ref().is_err_and(is_reason), "{result:?}");
    }
    let five: Vec<String> = (1..=5).map(|n| format!("'./half{n}:/{n}:ro'")).collect();
    let (spec, result) = shipped(&web_file(&format!("volumes: [{}]", five.join(", "))));
    assert!(mounts(&spec) == ["bind /5"] && result.is_ok_and(|lines| lines[0].contains("more than 2 MiB")));
}
