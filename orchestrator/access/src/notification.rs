//! The notifications that registries and CI systems send to a deploy hook, and which of them the hook ignores.
//!
//! A sender reports all of its repositories, tags and results to one URL. A request in no known format triggers the hook.

use remuda_api::image::Reference;
use serde_json::Value;

/// Headers that name the kind of event: GitHub's, which Gitea and Forgejo also send, GitLab's and Bitbucket's.
const EVENT_HEADERS: [&str; 3] = ["x-github-event", "x-gitlab-event", "x-event-key"];

/// The reason to ignore a request that only tests the URL.
pub const PING: &str = "the notification is a ping";

/// Why a hook for a service that runs `image` ignores this request, if it does. `header` looks up a lower-case name.
pub fn reason_to_ignore<'a>(
    header: &dyn Fn(&str) -> Option<&'a str>,
    body: &[u8],
    image: Option<&str>,
) -> Option<&'static str> {
    let (event, body) = (EVENT_HEADERS.into_iter().find_map(header).unwrap_or_default(), parse(body));
    if matches!(event, "ping" | "diagnostics:ping") || body["zen"].is_string() || body["action"] == "ping" {
        return Some(PING);
    }
    if has_succeeded(event, &body) == Some(false) {
        return Some("the notification is about a pipeline that has not succeeded");
    }
    let (pushes, image) = (pushes(&body)?, Reference::of(image?));
    let is_own = pushes.iter().any(|push| push.is_of(image));
    (!is_own).then_some("the notification is not about a push of this service's image and tag")
}

/// The JSON of a body. By default, GitHub sends it as the form field `payload`.
fn parse(body: &[u8]) -> Value {
    let form = || form_urlencoded::parse(body).find(|(name, _)| name == "payload");
    serde_json::from_slice(body).ok().or_else(|| serde_json::from_str(&form()?.1).ok()).unwrap_or_default()
}

/// Whether the pipeline, job or check of a notification has succeeded. None if it is about something else.
fn has_succeeded(event: &str, body: &Value) -> Option<bool> {
    // GitHub also reports the start of a run, which has no conclusion yet.
    let github_runs = ["workflow_run", "workflow_job", "check_run", "check_suite"];
    let run = github_runs.into_iter().map(|key| &body[key]).find(|run| run.is_object());
    let result = match body["object_kind"].as_str() {
        Some("pipeline") => &body["object_attributes"]["status"],
        Some("build") => &body["build_status"],
        Some("deployment") => &body["status"],
        _ if body["deployment_status"].is_object() => &body["deployment_status"]["state"],
        _ if body["commit_status"].is_object() => &body["commit_status"]["state"],
        _ if event == "status" => &body["state"],
        _ => &run?["conclusion"],
    };
    Some(result == "success" || result == "SUCCESSFUL")
}

/// An image that a registry has received.
struct Push<'a> {
    /// Its path in the registry. The registry's own name is not compared, because a registry can have several.
    repository: Option<String>,
    tag: &'a Value,
}

impl Push<'_> {
    fn is_of(&self, image: Reference) -> bool {
        let name = image.repository();
        let path = name.strip_prefix(image.registry()).and_then(|rest| rest.strip_prefix('/')).unwrap_or(name);
        let is_same = |pushed: &String| {
            pushed.strip_prefix("library/").unwrap_or(pushed).eq_ignore_ascii_case(path.trim_start_matches("library/"))
        };
        self.tag == image.tag().unwrap_or("latest") && self.repository.as_ref().is_none_or(is_same)
    }
}

/// The pushes that a registry's notification reports. None if the body is not such a notification.
fn pushes(body: &Value) -> Option<Vec<Push<'_>>> {
    let push = |repository: &Value, tag| Push { repository: repository.as_str().map(str::to_owned), tag };
    let items = |list| Value::as_array(list).into_iter().flatten();
    let package = ["package", "registry_package"].into_iter().map(|key| &body[key]).find(|found| found.is_object());
    Some(if body["push_data"]["tag"].is_string() {
        // Docker Hub
        vec![push(&body["repository"]["repo_name"], &body["push_data"]["tag"])]
    } else if body["events"][0]["target"].is_object() || body["target"]["repository"].is_string() {
        // CNCF Distribution, which also reports pulls, and Azure Container Registry, which sends one such event
        let events = items(&body["events"]).chain([body]).filter(|event| event["action"] == "push");
        events.map(|event| push(&event["target"]["repository"], &event["target"]["tag"])).collect()
    } else if body["type"].is_string() && body["event_data"].is_object() {
        // Harbor
        let data = &body["event_data"];
        let resources = items(&data["resources"]).filter(|_| body["type"] == "PUSH_ARTIFACT");
        resources.map(|resource| push(&data["repository"]["repo_full_name"], &resource["tag"])).collect()
    } else if body["updated_tags"].is_array() || body["docker_url"].is_string() {
        // Quay. Of its notifications about a build, only that of a success has digests.
        let built = items(&body["docker_tags"]).filter(|_| body["manifest_digests"][0].is_string());
        items(&body["updated_tags"]).chain(built).map(|tag| push(&body["repository"], tag)).collect()
    } else {
        // GitHub Packages
        let package = package?;
        let owner = package["namespace"].as_str().or(package["owner"]["login"].as_str());
        let repository = owner.zip(package["name"].as_str()).map(|(owner, name)| format!("{owner}/{name}"));
        vec![Push { repository, tag: &package["package_version"]["container_metadata"]["tag"]["name"] }]
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn triggers(event: &'static str, body: &str, image: &str) -> bool {
        reason_to_ignore(&|name| (name == "x-github-event").then_some(event), body.as_bytes(), Some(image)).is_none()
    }

    #[test]
    fn a_registry_triggers_a_hook_only_with_the_repository_and_the_tag() {
        let formats: [fn(&str, &str) -> Value; 7] = [
            |name, tag| json!({"push_data": {"tag": tag}, "repository": {"repo_name": name}}),
            |name, tag| json!({"events": [{"action": "push", "target": {"repository": name, "tag": tag}}]}),
            |name, tag| json!({"action": "push", "target": {"repository": name, "tag": tag}}),
            |name, tag| {
                let data = json!({"resources": [{"tag": tag}], "repository": {"repo_full_name": name}});
                json!({"type": "PUSH_ARTIFACT", "event_data": data})
            },
            |name, tag| json!({"repository": name, "updated_tags": ["other", tag]}),
            |name, tag| json!({"repository": name, "docker_url": "", "docker_tags": [tag], "manifest_digests": ["x"]}),
            |name, tag| {
                let (owner, name) = name.split_once('/').unwrap();
                let version = json!({"container_metadata": {"tag": {"name": tag}}});
                json!({"package": {"namespace": owner, "name": name, "package_version": version}})
            },
        ];
        for format in formats {
            for (name, tag, image, expected) in [
                ("shop/web", "1", "localhost:5000/shop/web:1", true),
                ("Shop/web", "latest", "shop/web", true),
                ("library/web", "1", "docker.io/web:1", true),
                ("shop/web", "2", "localhost:5000/shop/web:1", false),
                ("blog/web", "1", "localhost:5000/shop/web:1", false),
                ("shop/web", "1", "localhost:5000/team/shop/web:1", false),
            ] {
                let body = format(name, tag).to_string();
                assert_eq!(triggers("", &body, image), expected, "{body} for {image}");
            }
        }
    }

    #[test]
    fn pings_and_pipelines_that_have_not_succeeded_trigger_nothing() {
        for (event, body, expected) in [
            ("", "", true),
            ("", "payload=not JSON", true),
            ("push", r#"{"ref": "main"}"#, true),
            ("ping", "", false),
            ("", r#"{"zen": "Hello."}"#, false),
            ("", r#"{"action": "ping"}"#, false),
            ("workflow_run", r#"{"workflow_run": {"conclusion": "success"}}"#, true),
            ("workflow_run", r#"{"workflow_run": {"conclusion": "failure"}}"#, false),
            ("workflow_run", r#"{"workflow_run": {"conclusion": null}}"#, false),
            ("check_suite", "payload=%7B%22check_suite%22%3A+%7B%22conclusion%22%3A%22failure%22%7D%7D", false),
            ("status", r#"{"state": "pending"}"#, false),
            ("", r#"{"deployment_status": {"state": "error"}, "workflow_run": {"conclusion": "success"}}"#, false),
            ("", r#"{"object_kind": "pipeline", "object_attributes": {"status": "success"}}"#, true),
            ("", r#"{"object_kind": "pipeline", "object_attributes": {"status": "running"}}"#, false),
            ("", r#"{"object_kind": "build", "build_status": "failed"}"#, false),
            ("", r#"{"commit_status": {"state": "SUCCESSFUL"}}"#, true),
            ("", r#"{"commit_status": {"state": "FAILED"}}"#, false),
            ("", r#"{"repository": "web", "docker_url": "", "docker_tags": ["latest"], "error_message": "x"}"#, false),
            ("", r#"{"type": "QUOTA_EXCEED", "event_data": {}}"#, false),
        ] {
            assert_eq!(triggers(event, body, "localhost/web"), expected, "{event} {body}");
        }
    }
}
