//! Image references: their parts, and the name under which a host keeps a pinned image.

use crate::spec::ServiceSpec;

/// The registry of names that have none.
const DOCKER_HUB: &str = "docker.io";
const DOCKER_HUB_NAMES: [&str; 3] = ["docker.io", "index.docker.io", "registry-1.docker.io"];
/// Hosts tag pushed images below this name, so a push never moves a tag that belongs to the host's operator.
const PUSHED_PREFIX: &str = "localhost/remuda-pushed/";
/// A name of 255 bytes, a tag of 128 and a digest fit.
const REFERENCE_MAX_BYTES: usize = 512;
const TAG_MAX_BYTES: usize = 128;

/// An image as users write it: `nginx`, `team/app:1.2`, `registry.example:5000/app@sha256:…`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reference<'a> {
    image: &'a str,
    repository: &'a str,
    tag: Option<&'a str>,
    digest: Option<&'a str>,
}

impl<'a> Reference<'a> {
    pub fn of(image: &'a str) -> Reference<'a> {
        let (name, digest) = image.split_once('@').map_or((image, None), |(name, digest)| (name, Some(digest)));
        let (repository, tag) = match name.rsplit_once(':') {
            Some((repository, tag)) if !tag.contains('/') => (repository, Some(tag)),
            _ => (name, None),
        };
        Reference { image, repository, tag, digest }
    }

    /// The first component if it has a dot or a port, or is `localhost`. Otherwise Docker Hub.
    pub fn registry(self) -> &'a str {
        match self.repository.split_once('/') {
            Some((host, _)) if host.contains(['.', ':']) || host == "localhost" => host,
            _ => DOCKER_HUB,
        }
    }

    /// Whether the name is of the kind that local builds get: it has no registry, or starts with `localhost/`.
    pub fn may_be_local(self) -> bool {
        matches!(self.registry(), DOCKER_HUB | "localhost")
    }

    /// Whether both names refer to one repository, whatever their tags and digests.
    pub fn is_same_repository(self, other: Reference<'_>) -> bool {
        self.short_repository() == other.short_repository()
    }

    /// The name without tag and digest.
    pub fn repository(self) -> &'a str {
        self.repository
    }

    pub fn tag(self) -> Option<&'a str> {
        self.tag
    }

    pub fn digest(self) -> Option<&'a str> {
        self.digest
    }

    /// `NAME:TAG` as `docker images` shows it: the default tag is added, and Docker Hub's prefixes are removed.
    pub fn tagged(self) -> String {
        format!("{}:{}", self.short_repository(), self.tag.unwrap_or("latest"))
    }

    /// What an engine pulls and stores: `NAME@DIGEST`, or else `NAME:TAG`.
    pub fn canonical(self) -> String {
        self.digest.map_or_else(|| self.tagged(), |digest| format!("{}@{digest}", self.short_repository()))
    }

    /// The image ID, if [`pinned`] made this name for a pushed image.
    pub fn pushed_id(self) -> Option<String> {
        let id = format!("sha256:{}", self.tag?);
        (self.repository.starts_with(PUSHED_PREFIX) && is_digest(&id)).then_some(id)
    }

    /// The digest or image ID that fixes the content, if the name has one.
    pub fn content(self) -> Option<String> {
        self.digest.map(str::to_owned).or_else(|| self.pushed_id())
    }

    /// Whether the name has the general form of a reference, which makes it safe in a URL path.
    pub fn is_valid(self) -> bool {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/:@[]".contains(&byte);
        let is_component = |part: &str| part.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '[');
        // Only the first of several components can be a registry, which may have capitals and a port.
        let path = self.repository.split_once('/').map_or(self.repository, |(_, path)| path);
        self.image.len() <= REFERENCE_MAX_BYTES
            && !path.contains(|c: char| c.is_ascii_uppercase() || ":[]".contains(c))
            && self.image.bytes().all(is_allowed)
            && self.image.split('/').all(is_component)
            && self.repository.split('/').all(|part| !part.ends_with(['-', '_']))
            && !self.repository.ends_with('.')
            && !self.image.ends_with(':')
            && self.tag.is_none_or(is_tag)
            && self.digest.is_none_or(|digest| digest.contains(':') && !digest.contains(['@', '/']))
    }

    /// Whether a login address, such as `https://index.docker.io/v1/`, means `registry`.
    pub fn is_same_registry(address: &str, registry: &str) -> bool {
        let host = address.split_once("://").map_or(address, |(_, rest)| rest).split('/').next().unwrap_or_default();
        let is_hub = |name: &str| DOCKER_HUB_NAMES.contains(&name);
        host.eq_ignore_ascii_case(registry) || (is_hub(host) && is_hub(registry))
    }

    fn short_repository(self) -> &'a str {
        let path = self.repository.strip_prefix("docker.io/").filter(|path| Self::of(path).registry() == DOCKER_HUB);
        let path = path.unwrap_or(self.repository);
        path.strip_prefix("library/").filter(|name| !name.contains('/')).unwrap_or(path)
    }
}

/// The tag grammar of the OCI distribution specification.
fn is_tag(text: &str) -> bool {
    (1..=TAG_MAX_BYTES).contains(&text.len())
        && !text.starts_with(['.', '-'])
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// Whether `text` is `sha256:` and 64 lower-case hex digits.
pub fn is_digest(text: &str) -> bool {
    let is_hex = |hex: &str| hex.len() == 64 && hex.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    text.strip_prefix("sha256:").is_some_and(is_hex)
}

/// The name from which a host creates containers. Without a digest, it is `image`.
pub fn pinned(image: &str, digest: &str, is_pushed: bool) -> String {
    let reference = Reference::of(image);
    match digest.split_once(':') {
        Some((_, hex)) if is_pushed => {
            format!("{PUSHED_PREFIX}{}:{hex}", reference.repository.rsplit('/').next().unwrap_or_default())
        }
        Some(_) if reference.digest.is_none() => format!("{}@{digest}", reference.tagged()),
        _ => image.to_owned(),
    }
}

/// The entry for `spec` in [`crate::assignment::Service::images`].
pub fn listed(spec: &ServiceSpec) -> Option<String> {
    Some(pinned(spec.image.as_deref()?, spec.image_digest.as_deref().unwrap_or_default(), false))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_registry_is_the_first_component_if_it_looks_like_a_host() {
        for (image, registry) in [
            ("nginx", "docker.io"),
            ("rawmind/hms:1.2", "docker.io"),
            ("localhost/app", "localhost"),
            ("registry.example/app", "registry.example"),
            ("10.0.0.1:5000/team/app@sha256:00", "10.0.0.1:5000"),
        ] {
            assert_eq!(Reference::of(image).registry(), registry, "{image}");
        }
    }

    #[test]
    fn the_canonical_name_has_a_tag_or_a_digest() {
        for (image, canonical) in [
            ("nginx", "nginx:latest"),
            ("nginx:1.27", "nginx:1.27"),
            ("docker.io/library/nginx", "nginx:latest"),
            ("docker.io/team/app:1", "team/app:1"),
            ("docker.io/other.example/app:1", "docker.io/other.example/app:1"),
            ("a@sha256:00", "a@sha256:00"),
            ("a:1@sha256:00", "a@sha256:00"),
            ("host:5000/a:b", "host:5000/a:b"),
            ("host:5000/a", "host:5000/a:latest"),
        ] {
            assert_eq!(Reference::of(image).canonical(), canonical);
        }
    }

    #[test]
    fn docker_hub_has_several_names() {
        assert!(Reference::is_same_registry("https://index.docker.io/v1/", "docker.io"));
        assert!(Reference::is_same_registry("registry.example:5000", "registry.example:5000"));
        assert!(!Reference::is_same_registry("registry.example", "registry.example:5000"));
    }

    #[test]
    fn a_pinned_name_identifies_its_content() {
        let digest = format!("sha256:{}", "ab".repeat(32));
        assert_eq!(pinned("host:5000/app", "", false), "host:5000/app");
        assert_eq!(pinned("host:5000/app", &digest, false), format!("host:5000/app:latest@{digest}"));
        let pushed = pinned("host:5000/team/app:1", &digest, true);
        assert_eq!(pushed, format!("localhost/remuda-pushed/app:{}", "ab".repeat(32)));
        assert_eq!(Reference::of(&pushed).pushed_id(), Some(digest));
        assert_eq!(Reference::of("localhost/remuda-pushed/app:1").content(), None);
    }

    #[test]
    fn malformed_names_are_invalid() {
        for image in
            ["", "a b", "../a", "a//b", "a?b", "a:", "-a", "a/", "App", "a/B:1", "a:1:2", "a@", "a@1", &"a".repeat(600)]
        {
            assert!(!Reference::of(image).is_valid(), "{image}");
        }
        assert!(Reference::of("[2001:db8::1]:5000/team/my_app:1.0-rc").is_valid());
    }

    #[test]
    fn a_name_that_an_empty_variable_left_incomplete_is_invalid() {
        for image in ["nginx:-alpine", "nginx:.1", "app-:1", "team_/app", "app.", "app@sha256:"] {
            assert!(!Reference::of(image).is_valid(), "{image}");
        }
        assert!(Reference::of("team/my--app:_1-").is_valid());
    }
}
