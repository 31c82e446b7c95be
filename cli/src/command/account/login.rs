//! `remuda login`, `logout` and `whoami`. A session is stored in a context, in the place of an API key.

use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use remuda_api::environment;
use remuda_api::login::{
    DeviceLogin, DevicePoll, DeviceStart, DeviceStatus, LOCAL, LoggedIn, LoginMethod, PasswordLogin, SESSION_PREFIX,
    Whoami,
};
use reqwest::Method;

use super::secret::PasswordArgs;
use crate::client::connection::context::{self, Context, Store};
use crate::client::connection::{Connection, ConnectionArgs};
use crate::client::{Client, Refusal};
use crate::common::escape::errln;
use crate::common::failure::{Context as _, Failure, Outcome};
use crate::output::listing::{Format, OutputArgs, json, out, outln, print};

pub const EXAMPLES: &str = "Examples:
  remuda login ann --api 192.0.2.1 --ca ca.pem       a local account
  remuda login ann@directory                         an LDAP account at the provider `directory`
  remuda login --provider github                     prints a code to enter in a browser
  remuda login ann --context prod --api 192.0.2.1 --ca ca.pem --password-file password.txt

The session is stored in the context that --context names, or else in the current one, which it then selects.
A context with an API key is never overwritten: the session goes into a new one, named after the server.";

/// RFC 8628, section 3.5.
const SLOW_DOWN: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
pub struct Args {
    /// User name, as NAME or NAME@PROVIDER [default: ask on the terminal]
    user: Option<String>,
    /// Login provider [default: the one in the user name, or the only external one if there is no user name]
    #[arg(long, value_name = "NAME")]
    provider: Option<String>,
    #[command(flatten)]
    password: PasswordArgs,
}

pub async fn log_in(args: Args, flags: &ConnectionArgs) -> Outcome {
    let store = Store::of_user()?;
    let (name, mut context, connection) = target(&store, flags)?;
    let mut client = Client::new(connection)?;
    let methods: Vec<LoginMethod> = client.get(&["login", "providers"]).await?;
    let (method, user) = choose(&methods, args.provider.as_deref(), args.user.as_deref())?;
    let session = if method.takes_password {
        let user = user.map_or_else(ask_user, |user| Ok(user.to_owned()))?;
        let (provider, password) = (Some(method.provider.clone()), args.password.existing()?);
        let login = PasswordLogin { provider, user, password, cookie: false };
        client.send(Method::POST, &["login"], &login).await.map_err(Refusal::into_failure)?
    } else if args.password.path().is_some() {
        return Err(Failure::usage(format!("provider `{}` takes no password: it uses a browser", method.provider)));
    } else {
        on_device(&client, &method.provider).await?
    };
    let LoggedIn { user, token, expires, warning } = session;
    context.key = token.ok_or_else(|| Failure::new("the server returned no session token"))?;
    client.connection.key.clone_from(&context.key);
    store.save(&name, &context)?;
    store.set_current(&name)?;
    outln!("Logged in as {user} until {expires}. The current context is `{name}`.")?;
    if let Some(warning) = warning {
        errln!("warning: {warning}");
    }
    if std::env::var_os("REMUDA_KEY_FILE").is_some() {
        errln!("warning: REMUDA_KEY_FILE is set and overrides the session");
    }
    advise(&client.get(&["whoami"]).await?, context.environment.as_deref());
    Ok(ExitCode::SUCCESS)
}

/// The context that receives the session, and a connection without credentials.
fn target(store: &Store, flags: &ConnectionArgs) -> Result<(String, Context, Connection), Failure> {
    let given = flags.context.clone().filter(|name| name != context::DEFAULT);
    let is_new = given.as_ref().map(|name| store.path(name)).transpose()?.is_some_and(|path| !path.exists());
    let flags = ConnectionArgs { context: flags.context.clone().filter(|_| !is_new), key_file: None, ..flags.clone() };
    let connection = flags.anonymous()?;
    let source = flags.selected_context()?;
    // A context can take a session if it is new, or has none or an older one.
    let is_free = |name: &String| {
        let stored = store.path(name)?.exists().then(|| store.load(name)).transpose()?;
        Ok::<_, Failure>(stored.is_none_or(|stored| stored.key.is_empty() || stored.key.starts_with(SESSION_PREFIX)))
    };
    let name = match (given, &source) {
        (Some(name), _) => name,
        (None, Some(name)) if is_free(name)? => name.clone(),
        (None, _) => name_of_server(&connection.api),
    };
    if !is_free(&name)? {
        return Err(Failure::new(format!("the context `{name}` has an API key, which a login would overwrite"))
            .advice("choose a new name with --context"));
    }
    let inherited = source.map(|source| store.load(&source)).transpose()?;
    let context = Context {
        api: connection.api.clone(),
        other_apis: connection.other_apis.clone(),
        ca_pem: String::from_utf8(connection.ca_pem.clone())
            .cannot(format!("read {}", connection.ca_file.display()))?,
        key: String::new(),
        environment: flags.environment.clone().or(inherited.and_then(|context| context.environment)),
    };
    Ok((name, context, connection))
}

/// `https://192.0.2.1:8443` becomes `login-192-0-2-1`.
fn name_of_server(api: &str) -> String {
    let address = api.trim_start_matches("https://");
    let parts = address.strip_suffix(":8443").unwrap_or(address).split(|c: char| !c.is_ascii_alphanumeric());
    let name = ["login"].into_iter().chain(parts.filter(|part| !part.is_empty())).collect::<Vec<_>>().join("-");
    name.chars().take(remuda_api::names::LABEL_MAX_BYTES).collect::<String>().trim_end_matches('-').to_owned()
}

/// The provider, and the user's name there.
fn choose<'a>(
    methods: &'a [LoginMethod],
    provider: Option<&str>,
    user: Option<&'a str>,
) -> Result<(&'a LoginMethod, Option<&'a str>), Failure> {
    let names = methods.iter().map(|method| format!("{} ({})", method.provider, method.kind));
    let advice = format!("choose one with --provider: {}", names.collect::<Vec<_>>().join(", "));
    let suffix = user.and_then(|user| user.rsplit_once('@'));
    let external: Vec<&str> =
        methods.iter().map(|method| method.provider.as_str()).filter(|name| *name != LOCAL).collect();
    let (name, user) = match (provider, suffix, user, external.as_slice()) {
        (Some(name), Some((user, suffix)), ..) if suffix == name => (name, Some(user)),
        (Some(name), ..) => (name, user),
        (None, Some((user, name)), ..) => (name, Some(user)),
        (None, None, Some(_), _) | (None, None, None, []) => (LOCAL, user),
        (None, None, None, [only]) => (*only, None),
        _ => return Err(Failure::usage("the server has several login providers").advice(advice)),
    };
    let method = methods.iter().find(|method| method.provider == name);
    Ok((method.ok_or_else(|| Failure::usage(format!("there is no login provider `{name}`")).advice(advice))?, user))
}

fn ask_user() -> Result<String, Failure> {
    if !std::io::stdin().is_terminal() {
        return Err(Failure::usage("a user name is needed").advice("run `remuda login NAME`"));
    }
    eprint!("User: ");
    let mut line = String::new();
    std::io::stdin().read_line(&mut line).cannot("read the user name")?;
    Ok(line.trim().to_owned())
}

async fn on_device(client: &Client, provider: &str) -> Result<LoggedIn, Failure> {
    let start = DeviceStart { provider: provider.to_owned() };
    let login: DeviceLogin =
        client.send(Method::POST, &["login", "device"], &start).await.map_err(Refusal::into_failure)?;
    errln!("Open {} in a browser, and enter the code {}", login.verification_url, login.user_code);
    errln!("Waiting for your approval...");
    let (began, mut interval) = (Instant::now(), Duration::from_secs(login.interval_s.max(1)));
    let poll = DevicePoll { handle: login.handle };
    while began.elapsed().as_secs() < login.expires_in_s {
        tokio::time::sleep(interval).await;
        match client.send(Method::POST, &["login", "device", "token"], &poll).await.map_err(Refusal::into_failure)? {
            DeviceStatus { session: Some(session), .. } => return Ok(session),
            DeviceStatus { slow_down: true, .. } => interval += SLOW_DOWN,
            DeviceStatus { .. } => {}
        }
    }
    Err(Failure::new("the code has expired").advice("run `remuda login` again"))
}

/// Warns if the next command would fail for lack of a role.
fn advise(me: &Whoami, chosen: Option<&str>) {
    let names: Vec<&str> = me.environments.iter().map(|role| role.environment.as_str()).collect();
    match chosen {
        _ if names.is_empty() => errln!("warning: you have no role yet; ask an owner to run `remuda member add`"),
        Some(name) if !names.contains(&name) => errln!("warning: you have no role in environment `{name}`"),
        None if names.len() > 1 && !names.contains(&environment::DEFAULT) => {
            errln!("Choose an environment with --environment or REMUDA_ENVIRONMENT: {}", names.join(", "));
        }
        _ => {}
    }
}

pub async fn log_out(client: &Client, flags: &ConnectionArgs) -> Outcome {
    if !client.connection.key.starts_with(SESSION_PREFIX) {
        return Err(Failure::new("you are using an API key, not a login").advice("`remuda key rm` revokes a key"));
    }
    // The token is kept if the server cannot revoke it, so that another attempt is possible.
    client.log_out().await?;
    if let Some(name) = flags.selected_context()? {
        let store = Store::of_user()?;
        let context = store.load(&name)?;
        if context.key == client.connection.key {
            store.save(&name, &Context { key: String::new(), ..context })?;
        }
    }
    outln!("Logged out.")?;
    Ok(ExitCode::SUCCESS)
}

pub async fn whoami(args: OutputArgs, client: &Client) -> Outcome {
    let me: Whoami = client.get(&["whoami"]).await?;
    if matches!(args.output, Format::Json) {
        return out(&json(&me)?).map(|()| ExitCode::SUCCESS);
    }
    outln!("{} {}{}", me.kind, me.name, if me.admin { " (server administrator)" } else { "" })?;
    if !me.groups.is_empty() {
        outln!("Groups:  {}", me.groups.join(", "))?;
    }
    outln!("Expires: {}", me.expires.as_deref().unwrap_or("never"))?;
    out("\n")?;
    print(&me.environments, args.output)?;
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod login_tests {
    use super::*;

    #[test]
    fn the_provider_comes_from_the_flag_the_name_or_the_only_external_one() {
        let method = |name: &str| LoginMethod { provider: name.into(), kind: String::new(), takes_password: true };
        let methods = [method(LOCAL), method("corp"), method("hub")];
        let chosen = |count: usize, provider, user| {
            choose(&methods[..count], provider, user).ok().map(|(method, user)| (method.provider.as_str(), user))
        };
        assert_eq!([chosen(1, None, None), chosen(2, None, None)], [Some((LOCAL, None)), Some(("corp", None))]);
        assert_eq!([chosen(3, None, None), chosen(3, None, Some("ann@other"))], [None, None]);
        assert_eq!(chosen(3, None, Some("ann")), Some((LOCAL, Some("ann"))));
        assert_eq!(chosen(3, None, Some("a@b.example@corp")), Some(("corp", Some("a@b.example"))));
        assert_eq!(chosen(3, Some("corp"), Some("a@b.example")), Some(("corp", Some("a@b.example"))));
        assert_eq!(name_of_server("https://[::1]:9000"), "login-1-9000");
    }
}
