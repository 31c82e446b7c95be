//! `remuda cert add|server|import|ls|rm`: the TLS certificates of the ingress and the servers.

mod traefik;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use remuda_api::blob::Content;
use remuda_api::ingress::{
    Certificate, CertificateImport, CertificateUpload, ImportedCertificate, IngressStatus, ServerCertificate,
};
use reqwest::Method;

use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::escape::errln;
use crate::common::failure::{Context, Failure, Outcome};
use crate::output::listing::{ListingArgs, OutputArgs, or_dash, outln, print};

pub const EXAMPLES: &str = "Examples:
  remuda cert add shop --cert fullchain.pem --key privkey.pem
  remuda cert ls";

#[derive(clap::Subcommand)]
pub enum Command {
    /// Upload a certificate, or replace the one of that name
    #[command(after_help = "Examples:
  remuda cert add shop --cert fullchain.pem --key privkey.pem

The ingress serves it at once for the host names that it lists. The server stores the key encrypted.")]
    Add {
        /// Name of the certificate, as `certs` and `default_cert` of a Rancher load balancer use it
        name: String,
        /// The certificate, followed by its intermediates, in PEM format
        #[arg(long, value_name = "FILE")]
        cert: PathBuf,
        /// The unencrypted private key, in PEM format
        #[arg(long = "key", value_name = "FILE")]
        private_key: PathBuf,
        #[command(flatten)]
        result: ResultArgs,
    },
    /// Give the API and the web UI a certificate that browsers trust
    #[command(after_help = "Examples:
  remuda cert server fleet.example.com --cert fullchain.pem --key privkey.pem
  remuda cert server fleet.example.com --acme

Every server presents it for this name, without a restart. Agents and the CLI keep using the fleet's CA.
`remuda cert rm NAME` removes it.")]
    Server {
        /// DNS name by which browsers reach the servers
        name: String,
        /// The certificate, followed by its intermediates, in PEM format
        #[arg(long, value_name = "FILE", requires = "private_key", required_unless_present = "acme")]
        cert: Option<PathBuf>,
        /// The unencrypted private key, in PEM format
        #[arg(long = "key", value_name = "FILE", requires = "cert")]
        private_key: Option<PathBuf>,
        /// Order and renew the certificate with the ACME settings of the ingress
        #[arg(long, conflicts_with_all = ["cert", "private_key"])]
        acme: bool,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Import the certificates of Traefik's acme.json
    #[command(after_help = "Examples:
  remuda cert import acme.json --plan
  remuda cert import acme.json --resolver letsencrypt

Run it before you enable ACME, so that nothing is ordered. Each name is renewed by ACME when it is due.
If one certificate is invalid, none is stored.")]
    Import {
        /// The storage file of Traefik 2 or 3
        file: PathBuf,
        /// Import only the certificates of this resolver; can be repeated
        #[arg(long, value_name = "NAME")]
        resolver: Vec<String>,
        /// Show what would be imported and change nothing
        #[arg(long)]
        plan: bool,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// List uploaded and ACME certificates
    #[command(
        visible_alias = "list",
        after_help = "Examples:
  remuda cert ls
  remuda cert ls -o json | jq -r '.[] | select(.state != \"valid\") | .name'"
    )]
    Ls(ListingArgs),
    /// Remove a certificate
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda cert rm shop
  remuda cert rm shop.example.com      an ACME certificate that is still needed is ordered again at once"
    )]
    Rm {
        /// Name of the certificate, as `remuda cert ls` shows it
        name: String,
    },
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Add { name, cert, private_key, result } => {
            let upload = read_upload(&cert, &private_key)?;
            let stored = client.send(Method::PUT, &["certificates", &name], &upload).await;
            let stored: Certificate = stored.map_err(Refusal::into_failure)?;
            let (hosts, expires) = (stored.hosts.join(", "), or_dash(&stored.expires));
            result.print(&stored, format!("{name}: stored for {hosts}, valid until {expires}"))?;
        }
        Command::Server { name, cert, private_key, output, .. } => {
            let request = match cert.zip(private_key) {
                Some((cert, private_key)) => ServerCertificate::Upload(read_upload(&cert, &private_key)?),
                None => ServerCertificate::Acme {},
            };
            let stored = client.send(Method::PUT, &["server-certificates", &name], &request).await;
            let stored: Certificate = stored.map_err(Refusal::into_failure)?;
            if stored.state == "pending" {
                errln!("the server is ordering the certificate; `remuda cert ls` shows the result");
            }
            errln!(
                "warning: browsers also send the session cookie to published ports at {name} that serve HTTPS themselves; \
                 use an address without such ports unless you trust everyone who deploys"
            );
            print(&[stored], output.output)?;
        }
        Command::Import { file, resolver, plan, output } => {
            let bytes = std::fs::read(&file).cannot(format!("read {}", file.display()))?;
            let certificates = traefik::certificates(&bytes, &resolver)
                .map_err(|error| Failure::new(format!("cannot import {}: {error}", file.display())))?;
            let request = CertificateImport { certificates, dry_run: plan };
            let results = client.send(Method::POST, &["certificates"], &request).await;
            let results: Vec<ImportedCertificate> = results.map_err(Refusal::into_failure)?;
            print(&results, output.output)?;
        }
        Command::Ls(output) => {
            let certificates = client.get::<Vec<Certificate>>(&["certificates"]).await?;
            output.print(&certificates)?;
            // The warnings of the ingress tell whether one DNS-01 order waits for another.
            if certificates.iter().filter(|one| one.challenge.as_deref() == Some("dns-01")).count() > 1
                && let Ok(status) = client.get::<IngressStatus>(&["ingress"]).await
            {
                for warning in status.warnings {
                    errln!("warning: {warning}");
                }
            }
        }
        Command::Rm { name } => {
            client.delete(&["certificates", &name]).await.map_err(Refusal::into_failure)?;
            outln!("{name}: removed")?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn read_upload(cert: &Path, private_key: &Path) -> Result<CertificateUpload, Failure> {
    let read = |path: &Path| std::fs::read_to_string(path).cannot(format!("read {}", path.display()));
    Ok(CertificateUpload { chain_pem: read(cert)?, key_pem: Content(read(private_key)?.into()) })
}
