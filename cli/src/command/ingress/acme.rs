//! The ACME options of `remuda ingress enable`.

use std::path::PathBuf;

use remuda_api::ingress::AcmeSettings;

use crate::common::failure::{Context, Failure};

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
            acme.directory = match directory {
                "letsencrypt" => LETS_ENCRYPT,
                "letsencrypt-staging" => LETS_ENCRYPT_STAGING,
                url => url,
            }
            .into();
            let read = |path: &PathBuf| std::fs::read_to_string(path).cannot(format!("read {}", path.display()));
            acme.ca_pem = args.acme_ca.as_ref().map(read).transpose()?;
        }
    }
    Ok(settings)
}
