//! Recognises credentials in users' text, so that reports and API responses can leave them out.

/// Whether the text contains a URL with a user name, password or token.
pub fn has_credentials(text: &str) -> bool {
    text.split("://").skip(1).any(|rest| rest.split(['/', ' ']).next().is_some_and(|host| host.contains('@')))
}
