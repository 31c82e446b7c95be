//! The ACME options of `remuda ingress enable`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use remuda_api::blob::Content;
use remuda_api::ingress::{AcmeSettings, DnsChallenge, ExternalAccount};

use crate::common::failure::{Context, Failure};
use crate::common::quantity;

const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
const LETS_ENCRYPT_STAGING: &str = "https://acme-staging-v02.api.letsencrypt.org/directory";

#[derive(clap::Args)]
pub struct AcmeArgs {
    /// Order certificates by ACME with this contact address, and accept the authority's terms of service
    #[arg(long, value_name = "EMAIL")]
    acme_email: Option<String>,
    /// ACME directory: a URL, `letsencrypt` or `letsencrypt-staging` [default with --acme-email: letsencrypt]
    #[arg(long, value_name = "URL")]
    acme_directory: Option<String>,
    /// CA certificates for the directory's own HTTPS server, in PEM format [default: those of the server's system]
    #[arg(long, value_name = "FILE", requires = "acme_directory")]
    acme_ca: Option<PathBuf>,
    /// Key ID for external account binding, if the authority requires it
    #[arg(long, value_name = "ID", requires = "acme_eab_key_file")]
    acme_eab_kid: Option<String>,
    /// File with the HMAC key for external account binding, as the authority provides it
    #[arg(long, value_name = "FILE", requires = "acme_eab_kid")]
    acme_eab_key_file: Option<PathBuf>,
    /// Validate by DNS-01 with this provider of lego, such as `rfc2136`; requires an administrator
    #[arg(long, value_name = "PROVIDER")]
    acme_dns: Option<String>,
    /// File with the DNS provider's variables as NAME=VALUE lines; replaces the stored ones
    #[arg(long, value_name = "FILE")]
    acme_dns_env_file: Option<PathBuf>,
    /// Use DNS-01 only for this domain and the names below it; can be repeated [default: all names]
    #[arg(long, value_name = "DOMAIN")]
    acme_dns_domain: Vec<String>,
    /// DNS server for finding the zone and checking the record; can be repeated [default: those of the server]
    #[arg(long, value_name = "HOST[:PORT]")]
    acme_dns_resolver: Vec<String>,
    /// Time to wait before each check of the DNS record [default: that of the provider]
    #[arg(long, value_name = "TIME", value_parser = quantity::duration)]
    acme_dns_wait: Option<Duration>,
    /// Wait until the zone's name servers return the record [default: true]
    #[arg(long, value_name = "BOOL")]
    acme_dns_check: Option<bool>,
    /// Remove the DNS provider and its credentials
    #[arg(long, conflicts_with = "acme_dns")]
    no_acme_dns: bool,
    /// Stop ordering and renewing certificates
    #[arg(long, conflicts_with_all = ["acme_email", "acme_directory"])]
    no_acme: bool,
}

/// The settings that result from applying the options to the current ones.
pub fn settings(args: &AcmeArgs, current: Option<AcmeSettings>) -> Result<Option<AcmeSettings>, Failure> {
    let mut settings = current.filter(|_| !args.no_acme);
    if args.acme_email.is_some() || args.acme_directory.is_some() {
        let acme = settings.get_or_insert(AcmeSettings { directory: LETS_ENCRYPT.into(), ..AcmeSettings::default() });
        acme.email = args.acme_email.clone().or(acme.email.take());
        if let Some(directory) = args.acme_directory.as_deref() {
            let directory = match directory {
                "letsencrypt" => LETS_ENCRYPT,
                "letsencrypt-staging" => LETS_ENCRYPT_STAGING,
                url => url,
            };
            // An external account belongs to one authority.
            acme.eab = acme.eab.take().filter(|_| acme.directory == directory);
            acme.directory = directory.into();
            acme.ca_pem = args.acme_ca.as_deref().map(read).transpose()?;
        }
    }
    let dns = dns(args, settings.as_mut().and_then(|acme| acme.dns.take()))?;
    let Some(acme) = &mut settings else {
        if dns.is_some() || args.acme_eab_kid.is_some() {
            return Err(Failure::usage("ACME is off: also pass --acme-email or --acme-directory"));
        }
        return Ok(None);
    };
    acme.dns = dns;
    if let (Some(key_id), Some(file)) = (&args.acme_eab_kid, &args.acme_eab_key_file) {
        acme.eab = Some(ExternalAccount { key_id: key_id.clone(), hmac_key: Some(Content(read(file)?.into())) });
    }
    Ok(settings)
}

fn dns(args: &AcmeArgs, current: Option<DnsChallenge>) -> Result<Option<DnsChallenge>, Failure> {
    let kept = current.filter(|dns| !args.no_acme_dns && args.acme_dns.as_ref().is_none_or(|new| *new == dns.provider));
    let new = || Some(DnsChallenge { provider: args.acme_dns.clone()?, ..DnsChallenge::default() });
    let Some(mut dns) = kept.or_else(new) else {
        let has_values =
            args.acme_dns_env_file.is_some() || args.acme_dns_wait.is_some() || args.acme_dns_check.is_some();
        if has_values || !args.acme_dns_domain.is_empty() || !args.acme_dns_resolver.is_empty() {
            return Err(Failure::usage("no DNS provider is set: also pass --acme-dns"));
        }
        return Ok(None);
    };
    if let Some(file) = &args.acme_dns_env_file {
        dns.variables =
            variables(&read(file)?).map_err(|error| Failure::new(format!("{}: {error}", file.display())))?;
    }
    if !args.acme_dns_domain.is_empty() {
        // An empty value restores the default.
        let given = args.acme_dns_domain.iter().filter(|domain| !domain.is_empty());
        dns.domains = given.map(|domain| domain.to_ascii_lowercase()).collect();
    }
    if !args.acme_dns_resolver.is_empty() {
        dns.resolvers = args.acme_dns_resolver.iter().filter(|resolver| !resolver.is_empty()).cloned().collect();
    }
    if let Some(wait) = args.acme_dns_wait {
        dns.propagation_wait_seconds = u32::try_from(wait.as_millis().div_ceil(1_000)).unwrap_or(u32::MAX);
    }
    dns.skip_propagation_check = args.acme_dns_check.map_or(dns.skip_propagation_check, |check| !check);
    Ok(Some(dns))
}

fn read(path: &Path) -> Result<String, Failure> {
    std::fs::read_to_string(path).cannot(format!("read {}", path.display()))
}

/// Reads `NAME=VALUE` lines. Nothing is expanded, and an error never quotes a line.
fn variables(text: &str) -> Result<BTreeMap<String, Option<Content>>, String> {
    let is_name = |name: &str| {
        name.contains('_') && name.bytes().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit() || b == b'_')
    };
    let variable = |(index, line): (usize, &str)| {
        let pair = line.strip_prefix("export ").unwrap_or(line).split_once('=').filter(|(name, _)| is_name(name));
        let (name, value) =
            pair.ok_or_else(|| format!("line {} is not a variable such as API_TOKEN=VALUE", index + 1))?;
        let unquoted = ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
        Ok((name.to_owned(), Some(Content(unquoted.unwrap_or(value).into()))))
    };
    let lines = text.lines().map(str::trim).enumerate();
    lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')).map(variable).collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Options {
        #[command(flatten)]
        acme: AcmeArgs,
    }

    fn apply(flags: &str, current: Option<AcmeSettings>) -> Result<Option<AcmeSettings>, String> {
        let options = Options::parse_from(["enable"].into_iter().chain(flags.split_whitespace()));
        settings(&options.acme, current).map_err(|failure| failure.to_string())
    }

    #[test]
    fn options_that_are_left_out_keep_the_provider_and_useless_ones_are_rejected() {
        let flags =
            "--acme-directory https://localhost/ --acme-dns rfc2136 --acme-dns-domain A.test --acme-dns-wait 2m";
        let first = apply(flags, None).unwrap();
        let dns = first.clone().unwrap().dns.unwrap();
        assert_eq!((dns.domains, dns.propagation_wait_seconds), (vec!["a.test".to_owned()], 120));
        assert_eq!(apply("", first.clone()).unwrap(), first);
        assert_eq!(apply("--no-acme-dns", first.clone()).unwrap().unwrap().dns, None);
        assert!(apply("--no-acme-dns --acme-dns-check false", first).unwrap_err().contains("no DNS provider"));
        assert!(apply("--acme-dns rfc2136", None).unwrap_err().contains("ACME is off"));
    }

    #[test]
    fn values_are_read_literally_and_a_bad_line_is_not_quoted() {
        let read = variables("# comment\n\nexport A_KEY='a$b=='\nB_KEY=#c\n").unwrap();
        let values: Vec<_> = read.into_values().flatten().map(|value| String::from_utf8(value.0).unwrap()).collect();
        assert_eq!(values, ["a$b==", "#c"]);
        assert_eq!(variables("A_KEY=1\nc2VjcmV0==").unwrap_err(), "line 2 is not a variable such as API_TOKEN=VALUE");
    }
}
