//! `build` becomes the arguments of `docker build`.

use remuda_compose::Build;

use crate::common::{loaded, notices, problems};

fn build(keys: &str) -> Build {
    loaded(&format!("services: {{app: {{{keys}}}}}")).builds.remove(0)
}

#[test]
fn the_short_form_is_a_directory_or_a_url() {
    for (written, context) in [
        ("./app", "/srv/app/app"),
        ("..", "/srv"),
        ("{}", "/srv/app"),
        ("'git@localhost:a.git#b'", "git@localhost:a.git#b"),
    ] {
        let build = build(&format!("build: {written}, image: ''"));
        assert_eq!(build.arguments(), ["build", "--tag=shop-app", "--", context], "{written}");
        assert!(build.has_generated_name && !build.is_always);
    }
}

#[test]
fn the_long_form_becomes_options() {
    let build = build(
        "image: localhost/app:1, platform: linux/arm64, pull_policy: build, build: {context: src, dockerfile: \
         ci/Dockerfile, target: prod, args: [A=1, TAG, UNSET], labels: {a: b}, no_cache: true, ssh: [default], \
         cache_from: [localhost/app], additional_contexts: {lib: ../lib}, extra_hosts: ['h:10.0.0.1']}",
    );
    assert!(build.is_always && !build.has_generated_name);
    assert_eq!(
        build.arguments().join(" "),
        "build --tag=localhost/app:1 --file=/srv/app/src/ci/Dockerfile --target=prod --build-arg=A=1 \
         --build-arg=TAG=1.27 --label=a=b --no-cache=true --ssh=default --cache-from=localhost/app \
         --build-context=lib=/srv/lib --add-host=h:10.0.0.1 --platform=linux/arm64 -- /srv/app/src"
    );
}

#[test]
fn a_dockerfile_can_be_inline_or_beside_build_in_compose_1() {
    let inline = build("build: {dockerfile_inline: FROM scratch}");
    assert_eq!((inline.dockerfile_inline.as_deref(), inline.options), (Some("FROM scratch"), vec!["--file=-".into()]));
    assert_eq!(loaded("app: {build: src, dockerfile: Other}").builds[0].options, ["--file=/srv/app/src/Other"]);
    assert_eq!(problems("services: {app: {build: {dockerfile: a, dockerfile_inline: b}}}").len(), 1);
}

#[test]
fn only_settings_that_are_not_passed_on_get_a_warning() {
    assert_eq!(notices("services: {app: {build: .}}"), [""; 0]);
    let found = notices("services: {app: {build: {sbom: true}}}");
    assert!(found.len() == 1 && found[0].contains("`sbom` is ignored"), "{found:?}");
}
