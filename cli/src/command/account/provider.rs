//! `remuda provider …`: the settings of login providers.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use remuda_api::login::{
    Backend, GitHubSettings, LOCAL, LdapSettings, OidcSettings, Provider, ProviderSet, ProviderSettings, User,
};
use reqwest::Method;

use super::secret;
use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::escape::errln;
use crate::common::failure::{Context, Failure, Outcome};
use crate::output::confirm::{Confirm, Impact};
use crate::output::listing::{ListingArgs, outln};

pub const EXAMPLES: &str = "Examples:
  remuda provider set oidc corp --issuer https://id.example.com --client-id remuda --secret-file secret.txt
  remuda provider set github github --client-id Iv1.0123 --secret-file secret.txt
  remuda provider ls";

#[derive(clap::Subcommand)]
pub enum Command {
    /// Add a login provider, or replace all of its settings
    #[command(subcommand, arg_required_else_help = true, visible_alias = "add", after_help = EXAMPLES)]
    Set(Kind),
    /// List login providers, without their secrets
    #[command(
        visible_alias = "list",
        after_help = "Examples:
  remuda provider ls
  remuda provider ls -o json                   all settings"
    )]
    Ls(ListingArgs),
    /// Remove a login provider, with its users, their sessions, and the memberships of its users and groups
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda provider rm corp"
    )]
    Rm {
        /// Name of the provider
        name: String,
        #[command(flatten)]
        confirm: Confirm,
    },
}

#[derive(clap::Subcommand)]
pub enum Kind {
    /// An OpenID Connect provider, such as Keycloak, Dex, Okta or Entra ID
    #[command(after_help = "Examples:
  remuda provider set oidc corp --issuer https://id.example.com --client-id remuda --secret-file secret.txt
  remuda provider set oidc corp --issuer https://id.example.com --client-id remuda --scope profile --scope groups")]
    Oidc(Box<OidcArgs>),
    /// An LDAP directory or Active Directory, over TLS
    #[command(after_help = "Examples:
  remuda provider set ldap directory --url ldaps://ldap.example.com --user-base ou=people,dc=example,dc=com
  remuda provider set ldap ad --active-directory --url ldaps://dc.example.com --ca-file corp.pem \\
      --bind-dn remuda@example.com --secret-file password.txt --user-base dc=example,dc=com --group-base dc=example,dc=com")]
    Ldap(Box<LdapArgs>),
    /// GitHub or GitHub Enterprise Server
    #[command(after_help = "Examples:
  remuda provider set github github --client-id Iv1.0123 --secret-file secret.txt --admin-group acme/platform")]
    Github(Box<GitHubArgs>),
    /// The settings of local accounts
    #[command(after_help = "Examples:
  remuda provider set local --session-ttl 8h")]
    Local(SessionArgs),
}

#[derive(clap::Args)]
pub struct SessionArgs {
    /// Make the members of this group server administrators; can be repeated
    #[arg(long = "admin-group", value_name = "GROUP")]
    admin_groups: Vec<String>,
    /// How long a login lasts [default: 16h]
    #[arg(long, value_name = "DURATION", value_parser = remuda_api::units::parse_duration)]
    session_ttl: Option<Duration>,
    #[command(flatten)]
    result: ResultArgs,
}

#[derive(clap::Args)]
pub struct ExternalArgs {
    /// Name of the provider. Its users and groups are called NAME@PROVIDER
    name: String,
    /// File that contains the client secret or the bind password, or `-` for standard input
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// File that contains the provider's CA certificates [default: the server's system certificates]
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Store the settings without contacting the provider
    #[arg(long)]
    skip_check: bool,
    /// How often the server checks that its users are still enabled at the provider; 0s means never [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = remuda_api::units::parse_duration)]
    check_interval: Option<Duration>,
    #[command(flatten)]
    sessions: SessionArgs,
}

#[derive(clap::Args)]
pub struct OidcArgs {
    /// The issuer's URL, exactly as it appears in tokens
    #[arg(long, value_name = "URL")]
    issuer: String,
    /// ID of the client that is registered for Remuda
    #[arg(long, value_name = "ID")]
    client_id: String,
    /// Scope to request in addition to `openid`; can be repeated [default: profile and email]
    #[arg(long = "scope", value_name = "SCOPE")]
    scopes: Vec<String>,
    /// Claim that contains the user name [default: preferred_username]
    #[arg(long, value_name = "CLAIM")]
    user_claim: Option<String>,
    /// Claim that lists the groups; dots select a nested claim [default: groups]
    #[arg(long, value_name = "CLAIM")]
    groups_claim: Option<String>,
    /// ID of a separate client for `remuda login`, which Google requires [default: the same client]
    #[arg(long, value_name = "ID")]
    device_client_id: Option<String>,
    /// File that contains the secret of that client [default: it is a public client]
    #[arg(long, value_name = "FILE", requires = "device_client_id")]
    device_secret_file: Option<PathBuf>,
    /// Accept an unverified email address as a user name; safe only if users cannot choose their address
    #[arg(long)]
    trust_unverified_email: bool,
    /// Do not request offline access; users are then checked only if the provider issues refresh tokens anyway
    #[arg(long)]
    no_offline_access: bool,
    #[command(flatten)]
    common: ExternalArgs,
}

#[derive(clap::Args)]
pub struct LdapArgs {
    /// ldaps://HOST, or ldap://HOST for StartTLS
    #[arg(long)]
    url: String,
    /// Use the attributes and nested groups of Active Directory as defaults
    #[arg(long)]
    active_directory: bool,
    /// Account that searches the directory [default: search anonymously]
    #[arg(long, value_name = "DN", requires = "secret_file")]
    bind_dn: Option<String>,
    /// Where users are searched for
    #[arg(long, value_name = "DN")]
    user_base: String,
    /// Attribute that contains the user name [default: uid, or sAMAccountName]
    #[arg(long, value_name = "NAME")]
    user_attribute: Option<String>,
    /// Filter that users must also match
    #[arg(long, value_name = "FILTER")]
    user_filter: Option<String>,
    /// Where groups are searched for [default: users have no groups]
    #[arg(long, value_name = "DN")]
    group_base: Option<String>,
    /// Filter that finds a user's groups; `{dn}` and `{name}` stand for the user
    #[arg(long, value_name = "FILTER", requires = "group_base")]
    group_filter: Option<String>,
    #[command(flatten)]
    common: ExternalArgs,
}

#[derive(clap::Args)]
pub struct GitHubArgs {
    /// Client ID of the OAuth app
    #[arg(long, value_name = "ID")]
    client_id: String,
    /// Address of the GitHub site
    #[arg(long, default_value = "https://github.com")]
    url: String,
    #[command(flatten)]
    common: ExternalArgs,
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Set(kind) => set(kind, client).await?,
        Command::Ls(args) => args.print(&client.get::<Vec<Provider>>(&["providers"]).await?)?,
        Command::Rm { name, confirm } => {
            confirm.check(impact(&name, client).await, &format!("Remove login provider {name}?"))?;
            client.delete(&["providers", &name]).await.map_err(Refusal::into_failure)?;
            outln!("{name}: removed")?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn set(kind: Kind, client: &Client) -> Result<(), Failure> {
    let device_secret_file = if let Kind::Oidc(args) = &kind { args.device_secret_file.clone() } else { None };
    let (backend, common) = kind.split();
    let ExternalArgs { name, secret_file, ca_file, skip_check, check_interval, sessions } = common;
    let read_ca = |path: PathBuf| std::fs::read_to_string(&path).cannot(format!("read {}", path.display()));
    let settings = ProviderSettings {
        backend,
        ca_pem: ca_file.map(read_ca).transpose()?,
        admin_groups: sessions.admin_groups,
        session_ttl_s: sessions.session_ttl.map(|ttl| ttl.as_secs()),
        check_interval_s: check_interval.map(|time| time.as_secs().max(u64::from(!time.is_zero()))),
    };
    let secret = secret_file.map(|path| secret::read(&path, "Secret")).transpose()?;
    let device_secret = device_secret_file.map(|path| secret::read(&path, "Device secret")).transpose()?;
    let body = ProviderSet { settings, secret, device_secret, skip_check };
    let stored: Provider =
        client.send(Method::PUT, &["providers", &name], &body).await.map_err(Refusal::into_failure)?;
    if !stored.settings.backend.takes_password() {
        errln!("For logins in a browser, register the redirect URL {}", client.url(&["login", "callback", &name])?);
    }
    sessions.result.print(&stored, format!("{name}: stored"))
}

impl Kind {
    fn split(self) -> (Backend, ExternalArgs) {
        match self {
            Kind::Oidc(args) => {
                let settings = OidcSettings {
                    issuer: args.issuer,
                    client_id: args.client_id,
                    scopes: args.scopes,
                    user_claim: args.user_claim,
                    groups_claim: args.groups_claim,
                    device_client_id: args.device_client_id,
                    trust_unverified_email: args.trust_unverified_email,
                    offline_access: args.no_offline_access.then_some(false),
                };
                (Backend::Oidc(settings), args.common)
            }
            Kind::Ldap(args) => {
                let settings = LdapSettings {
                    url: args.url,
                    active_directory: args.active_directory,
                    bind_dn: args.bind_dn,
                    user_base: args.user_base,
                    user_attribute: args.user_attribute,
                    user_filter: args.user_filter,
                    group_base: args.group_base,
                    group_filter: args.group_filter,
                };
                (Backend::Ldap(settings), args.common)
            }
            Kind::Github(args) => {
                (Backend::GitHub(GitHubSettings { url: args.url, client_id: args.client_id }), args.common)
            }
            Kind::Local(sessions) => {
                let common = ExternalArgs {
                    name: LOCAL.into(),
                    secret_file: None,
                    ca_file: None,
                    skip_check: false,
                    check_interval: None,
                    sessions,
                };
                (Backend::Local, common)
            }
        }
    }
}

async fn impact(name: &str, client: &Client) -> Result<Impact, Failure> {
    let _: Provider = client.get(&["providers", name]).await?;
    let users: Vec<User> = client.get(&["users"]).await?;
    let count = users.iter().filter(|user| user.provider == name).count();
    Ok(Impact::unknown(format!(
        "This also removes the provider's users ({count}), and the memberships of its users and groups in all environments."
    )))
}
