//! Validates the responses of a real server against the OpenAPI document.

use remuda_orchestrator::http::document;
use serde_json::{Value, json};

use crate::common::{Api, Fleet, web};
use crate::openapi::operations;

/// The first difference between `value` and `schema`. It knows the structural keywords that the document uses.
fn validate(schema: &Value, value: &Value) -> Result<(), String> {
    if let Some(pointer) = schema["$ref"].as_str() {
        return validate(document().pointer(&pointer[1..]).ok_or_else(|| format!("{pointer} is missing"))?, value);
    }
    let list = |keyword: &str| schema[keyword].as_array().map(Vec::as_slice).unwrap_or_default();
    list("allOf").iter().try_for_each(|part| validate(part, value))?;
    for choices in [list("oneOf"), list("anyOf")] {
        let errors: Vec<String> = choices.iter().filter_map(|choice| validate(choice, value).err()).collect();
        if !choices.is_empty() && errors.len() == choices.len() {
            return Err(errors.join(", and "));
        }
    }
    let is_allowed = |name: &str| schema["type"] == name || list("type").iter().any(|allowed| *allowed == name);
    let has_type = match value {
        Value::Null => is_allowed("null"),
        Value::Bool(_) => is_allowed("boolean"),
        Value::Number(number) => is_allowed("number") || (!number.is_f64() && is_allowed("integer")),
        Value::String(_) => is_allowed("string"),
        Value::Array(_) => is_allowed("array"),
        Value::Object(_) => is_allowed("object"),
    };
    if !has_type && !schema["type"].is_null() {
        return Err(format!("{value} is not of type {}", schema["type"]));
    }
    if !list("enum").is_empty() && !list("enum").contains(value) {
        return Err(format!("{value} is not one of {}", schema["enum"]));
    }
    if let Some(name) = list("required").iter().filter_map(Value::as_str).find(|name| value.get(*name).is_none()) {
        return Err(format!("`{name}` is missing"));
    }
    for (name, field) in value.as_object().into_iter().flatten() {
        match schema["properties"].get(name).unwrap_or(&schema["additionalProperties"]) {
            Value::Bool(false) => return Err(format!("`{name}` is not declared")),
            declared => validate(declared, field).map_err(|why| format!("{name}: {why}"))?,
        }
    }
    value.as_array().into_iter().flatten().try_for_each(|item| validate(&schema["items"], item))
}

/// Sends a request, and compares the response with the operation at `pattern`. Returns the status.
async fn call(api: &Api, method: &str, pattern: &str, path: &str, body: &Value) -> Result<u16, String> {
    let mut request = api.client.request(method.parse().unwrap(), format!("{}{path}", api.base)).bearer_auth(&api.key);
    if !body.is_null() {
        request = request.json(body);
    }
    let response = request.send().await.unwrap();
    let (status, kind) = (response.status().as_u16(), response.headers()["content-type"].to_str().unwrap().to_owned());
    let responses = &document()["paths"][pattern][method.to_lowercase()]["responses"];
    let declared = responses.get(status.to_string()).unwrap_or(&responses["default"]);
    let at = format!("{method} {path}, {status}");
    let content = declared["content"].get(&kind).or(declared["content"].get("*/*"));
    let content = content.ok_or_else(|| format!("{at}: {kind} is not declared"))?;
    let body: Value = response.json().await.map_err(|error| format!("{at}: {error}"))?;
    validate(&content["schema"], &body).map_err(|why| format!("{at}: {why}"))?;
    Ok(status)
}

/// Replaces the parameters with the names of the test's objects.
fn path_of(pattern: &str) -> String {
    pattern.replace("{stack}", "shop").replace("{service}", "web").replace("{name}", "app").replace("{revision}", "1")
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_match_the_document() {
    let fleet = Fleet::start().await;
    let stack = json!({"spec": {"name": "shop", "services": {"web": web(1)}}, "source": {"text": "# shop"}});
    let draft = json!({"text": "services: {web: {command: [sleep, '1'], ports: ['8080:80']}}"});
    let mut errors = Vec::new();
    for (method, pattern, body, expected) in [
        ("PUT", "/v1/stacks/{stack}", stack, 200),
        ("PUT", "/v1/stacks/{stack}", json!({"spec": {"name": "shop", "services": {}}}), 422),
        ("PATCH", "/v1/services/{stack}/{service}", json!({"environment": {"A": "1"}, "replicas": 2}), 200),
        ("POST", "/v1/stacks/{stack}/plan", draft, 200),
        ("POST", "/v1/stacks/{stack}/plan", json!({"text": "services: 1"}), 200),
        ("POST", "/v1/configs", json!({"name": "app", "content": "YQ=="}), 200),
        ("PUT", "/v1/configs/{name}", json!({"content": "Yg=="}), 200),
        ("POST", "/v1/secrets", json!({"name": "app", "content": "YQ=="}), 200),
        ("POST", "/v1/networks", json!({"name": "app"}), 200),
        ("PUT", "/v1/policy", json!({"rules": [{"within": "stack", "action": "allow"}]}), 200),
    ] {
        match call(&fleet.api, method, pattern, &path_of(pattern), &body).await {
            Ok(status) => assert_eq!(status, expected, "{method} {pattern}"),
            Err(error) => errors.push(error),
        }
    }
    let mut successes = 0;
    for (method, pattern, operation) in operations() {
        let path = path_of(pattern);
        let content = operation["responses"]["200"]["content"].as_object();
        let is_json = content.is_some_and(|content| content.keys().all(|kind| kind == "application/json"));
        if method == "GET" && is_json && !path.contains('{') {
            match call(&fleet.api, "GET", pattern, &path, &Value::Null).await {
                Ok(status) => successes += usize::from(status == 200),
                Err(error) => errors.push(error),
            }
        }
    }
    assert!(errors.is_empty(), "{errors:#?}");
    assert!(successes >= 40, "only {successes} reads succeeded");
    for (path, status) in [("services", 200), ("system/df", 501), ("services/missing", 404)] {
        let path = format!("/v1/docker/v1.47/{path}");
        assert_eq!(call(&fleet.api, "GET", "/v1/docker/{path}", &path, &Value::Null).await, Ok(status));
    }
}

#[test]
fn the_validator_finds_wrong_types_and_missing_fields() {
    let schema = json!({"type": "array", "items": {"$ref": "#/components/schemas/FieldError"}});
    assert_eq!(validate(&schema, &json!([{"field": "a", "message": "b"}])), Ok(()));
    assert_eq!(validate(&schema, &json!([{"field": "a"}])), Err("`message` is missing".into()));
    let wrong = validate(&schema, &json!([{"field": null, "message": "b"}]));
    assert_eq!(wrong, Err("field: null is not of type \"string\"".into()));
}
