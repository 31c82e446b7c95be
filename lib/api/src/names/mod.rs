//! What may be called what (DESIGN.md section 5, "Names"), and the names that follow from others.

mod signal;

pub use signal::signal;

/// Longest DNS label (RFC 1035, 2.3.4).
pub const LABEL_MAX_BYTES: usize = 63;
/// Longest full name without the root dot.
pub const NAME_MAX_BYTES: usize = 253;
/// Our zone; full names are `service.stack.<env>.remuda.internal`.
pub const ZONE: &str = "remuda.internal";
/// Service names that mean something else inside a stack's zone.
pub const RESERVED_SERVICES: [&str; 3] = ["vip", "tasks", "localhost"];

/// Why a name is refused; reads after the name: "`vip` is reserved …".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    #[error("is empty: use letters, digits, `-` and `_`")]
    Empty,
    #[error("is {0} bytes long; the limit for a DNS label is {LABEL_MAX_BYTES}")]
    TooLong(usize),
    #[error("must contain only letters, digits, `-` and `_`, and must begin with a letter or digit (found {0:?})")]
    BadCharacter(char),
    #[error("is reserved: `vip`, `tasks`, `localhost` and plain numbers have a special meaning in DNS")]
    Reserved,
    #[error("is a number: a port name must contain a letter")]
    Number,
    #[error("makes the full DNS name {0} bytes long; the limit is {NAME_MAX_BYTES}")]
    FullNameTooLong(usize),
}

/// Checks the name of a stack, host or environment: one label, Compose's characters.
pub fn check_label(name: &str) -> Result<(), NameError> {
    let first = name.chars().next().ok_or(NameError::Empty)?;
    if !first.is_ascii_alphanumeric() {
        return Err(NameError::BadCharacter(first));
    }
    if let Some(bad) = name.chars().find(|c| !c.is_ascii_alphanumeric() && !"-_".contains(*c)) {
        return Err(NameError::BadCharacter(bad));
    }
    if name.len() > LABEL_MAX_BYTES {
        return Err(NameError::TooLong(name.len()));
    }
    Ok(())
}

/// Checks a name that may have several labels, such as the network alias `xmpp.meet.jitsi`.
pub fn check_dotted(name: &str) -> Result<(), NameError> {
    if name.len() > NAME_MAX_BYTES {
        return Err(NameError::FullNameTooLong(name.len()));
    }
    name.split('.').try_for_each(|label| match label {
        "" if !name.is_empty() => Err(NameError::BadCharacter('.')),
        label => check_label(label),
    })
}

/// Checks a service name: one or more labels, of which the first is not reserved. The stack's name does not matter.
pub fn check_service(_stack: &str, service: &str) -> Result<(), NameError> {
    check_dotted(service)?;
    let first = service.split('.').next().unwrap_or(service).to_ascii_lowercase();
    if RESERVED_SERVICES.contains(&first.as_str()) || first.bytes().all(|b| b.is_ascii_digit()) {
        return Err(NameError::Reserved);
    }
    Ok(())
}

/// Checks the name of a port, which stands behind a `_` in DNS (RFC 2782) and beside numbers.
pub fn check_port(name: &str) -> Result<(), NameError> {
    check_label(name)?;
    match name.len() {
        len if len >= LABEL_MAX_BYTES => Err(NameError::TooLong(len + 1)),
        _ if name.bytes().all(|byte| byte.is_ascii_digit()) => Err(NameError::Number),
        _ => Ok(()),
    }
}

/// `<stack>-<service>-<n>`, n from 1. It is one DNS label: dots become `-`, and if stack and service are too long, they
/// are shortened and get a hash. The part before the number does not depend on `n`.
pub fn container_name(stack: &str, service: &str, n: u32) -> String {
    format!("{}-{n}", container_prefix(stack, service))
}

fn container_prefix(stack: &str, service: &str) -> String {
    /// Leaves room for `-` and a number of eight characters.
    const PREFIX_MAX_BYTES: usize = LABEL_MAX_BYTES - 9;
    let prefix = format!("{stack}-{}", service.replace('.', "-"));
    if prefix.len() <= PREFIX_MAX_BYTES {
        return prefix;
    }
    let suffix = format!("-{:08x}", stable_hash(&prefix.to_ascii_lowercase()) >> 32);
    prefix.chars().take(PREFIX_MAX_BYTES - suffix.len()).chain(suffix.chars()).collect()
}

/// A hash for generated names that is the same in every release (64-bit FNV-1a, with the low half mixed into the high).
pub fn stable_hash(text: &str) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    let hash = text.bytes().fold(0xcbf2_9ce4_8422_2325, step);
    hash ^ (hash << 32)
}

/// Full DNS name of a service without the root dot, lower case.
pub fn service_fqdn(environment: &str, stack: &str, service: &str) -> String {
    format!("{service}.{stack}.{environment}.{ZONE}").to_ascii_lowercase()
}

/// Two services whose container names could be equal: stack `a-b` service `c` beside stack `a` service `b-c`.
pub fn containers_could_collide(one: (&str, &str), other: (&str, &str)) -> bool {
    one != other && container_prefix(one.0, one.1).eq_ignore_ascii_case(&container_prefix(other.0, other.1))
}

/// `shop-web-1` for both `shop-web-1` and `shop-web-1b`.
pub fn replica_name(name: &str) -> &str {
    let stem = name.trim_end_matches(|c: char| c.is_ascii_lowercase());
    if stem.ends_with(|c: char| c.is_ascii_digit()) { stem } else { name }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn underscores_and_upper_case_are_fine() {
        assert_eq!(check_service("Shop", "my_Web-1"), Ok(()));
    }

    #[test]
    fn reserved_words_and_numbers_are_refused_in_any_case() {
        for name in ["vip", "VIP", "tasks", "localhost", "42"] {
            assert_eq!(check_service("shop", name), Err(NameError::Reserved), "{name}");
        }
    }

    #[test]
    fn dots_blanks_and_leading_dashes_are_refused() {
        assert_eq!(check_label("a.b"), Err(NameError::BadCharacter('.')));
        assert_eq!(check_label("-a"), Err(NameError::BadCharacter('-')));
        assert_eq!(check_label("a b"), Err(NameError::BadCharacter(' ')));
        assert_eq!(check_label(""), Err(NameError::Empty));
    }

    #[test]
    fn services_and_aliases_may_have_several_labels() {
        assert_eq!((check_service("shop", "laravel.test"), check_dotted("xmpp.meet.jitsi")), (Ok(()), Ok(())));
        assert_eq!(check_service("shop", "tasks.web"), Err(NameError::Reserved));
        for name in ["a..b", ".a", "a."] {
            assert_eq!(check_dotted(name), Err(NameError::BadCharacter('.')), "{name}");
        }
    }

    #[test]
    fn a_container_name_is_always_one_label() {
        assert_eq!(container_name("shop", "laravel.test", 2), "shop-laravel-test-2");
        let [one, other] =
            ["a", "b"].map(|end| container_name("shop", &format!("{}{end}", "x".repeat(62)), 10_000_000));
        assert_eq!((check_label(&one), one.len()), (Ok(()), LABEL_MAX_BYTES));
        assert!(one != other && one.ends_with("-10000000"), "{one} {other}");
    }

    #[test]
    fn a_port_is_called_by_a_label_that_is_no_number() {
        assert_eq!(check_port("web-1"), Ok(()));
        assert_eq!(check_port("8080"), Err(NameError::Number));
        assert_eq!(check_port("Web UI"), Err(NameError::BadCharacter(' ')));
        assert_eq!((check_port(&"x".repeat(62)), check_port(&"x".repeat(63))), (Ok(()), Err(NameError::TooLong(64))));
    }

    #[test]
    fn equal_container_names_from_two_stacks_are_found() {
        assert!(containers_could_collide(("a-b", "c"), ("a", "b-c")));
        assert!(!containers_could_collide(("a", "b"), ("a", "b")));
        assert!(!containers_could_collide(("a", "b"), ("a", "c")));
    }
}
