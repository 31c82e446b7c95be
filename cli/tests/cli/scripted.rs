//! An HTTPS server on loopback that gives prepared responses, for failures that a real one does not produce on demand.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};

use rustls::{ServerConfig, ServerConnection, StreamOwned};
use rustls_pki_types::PrivatePkcs8KeyDer;
use serde_json::Value;

use crate::common::{Folder, Said, remuda_told};

#[derive(Clone)]
pub enum Reply {
    Json(u16, Value),
    /// A chunked body, and whether it has its last chunk.
    Stream(&'static str, bool),
    /// The connection is closed without a response.
    Hangup,
    /// The connection stays open without a response, until the client closes it.
    Silence,
}

#[derive(Default)]
struct Script {
    /// By `METHOD PATH`. Each is used once, except for the last one of a route.
    replies: Vec<(String, Reply)>,
    /// `METHOD PATH?QUERY` and the body.
    requests: Vec<(String, String)>,
}

pub struct Server {
    pub folder: Folder,
    variables: [(&'static str, String); 3],
    script: Arc<Mutex<Script>>,
}

impl Server {
    /// Routes are written without `/v1/`.
    pub fn start(replies: &[(&str, Reply)]) -> Server {
        let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
        let builder = ServerConfig::builder_with_provider(Arc::new(remuda_tls::provider()));
        let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let config = Arc::new(builder.with_single_cert(vec![own.cert.der().clone()], key.into()).unwrap());
        let (listener, folder) = (TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap(), Folder::new());
        let variables = [
            ("REMUDA_API", format!("https://{}", listener.local_addr().unwrap())),
            ("REMUDA_CA", folder.file("ca.pem", own.cert.pem())),
            ("REMUDA_KEY_FILE", folder.file("key", "secret")),
        ];
        let replies = replies.iter().map(|(route, reply)| ((*route).to_owned(), reply.clone())).collect();
        let script = Arc::new(Mutex::new(Script { replies, ..Script::default() }));
        let shared = script.clone();
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                // The client may be interrupted at any point.
                let _ = serve(StreamOwned::new(ServerConnection::new(config.clone()).unwrap(), socket), &shared);
            }
        });
        Server { folder, variables, script }
    }

    pub fn run(&self, words: &[&str], input: &str) -> Said {
        remuda_told(words, &self.variables.each_ref().map(|(name, value)| (*name, value.as_str())), input)
    }

    pub fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_remuda"));
        command.args(words).env_clear().envs(self.variables.clone());
        command
    }

    /// The bodies of the requests so far that start with `route`.
    pub fn received(&self, route: &str) -> Vec<String> {
        let requests = &self.script.lock().unwrap().requests;
        requests.iter().filter(|(line, _)| line.starts_with(route)).map(|(_, body)| body.clone()).collect()
    }
}

fn serve(stream: StreamOwned<ServerConnection, TcpStream>, script: &Mutex<Script>) -> std::io::Result<()> {
    let mut reader = BufReader::new(stream);
    let head: Vec<String> = reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let Some(line) = head.first().map(|line| line.replacen("/v1/", "", 1)) else { return Ok(()) };
    let body = read_body(&mut reader, &head)?;
    let reply = {
        let Script { replies, requests } = &mut *script.lock().unwrap();
        let route = line.split(['?', ' ']).take(2).collect::<Vec<_>>().join(" ");
        requests.push((line, body));
        let places: Vec<usize> = (0..replies.len()).filter(|at| replies[*at].0 == route).collect();
        match places[..] {
            [] => Reply::Json(404, serde_json::json!({"title": "Not Found", "status": 404, "detail": route})),
            [last] => replies[last].1.clone(),
            [first, ..] => replies.remove(first).1,
        }
    };
    let (status, rest) = match reply {
        Reply::Json(status, body) => (status, format!("content-length: {}\r\n\r\n{body}", body.to_string().len())),
        Reply::Stream(text, is_complete) => {
            let end = if is_complete { "0\r\n\r\n" } else { "" };
            (200, format!("transfer-encoding: chunked\r\n\r\n{:x}\r\n{text}\r\n{end}", text.len()))
        }
        Reply::Hangup => return Ok(()),
        Reply::Silence => return reader.read_to_end(&mut Vec::new()).map(drop),
    };
    let stream = reader.get_mut();
    write!(stream, "HTTP/1.1 {status} Scripted\r\nconnection: close\r\n{rest}")?;
    stream.conn.send_close_notify();
    stream.flush()
}

fn read_body(reader: &mut impl BufRead, head: &[String]) -> std::io::Result<String> {
    let mut body = String::new();
    if let Some(length) = head.iter().find_map(|line| line.strip_prefix("content-length: ")) {
        reader.take(length.parse().unwrap()).read_to_string(&mut body)?;
    }
    let mut is_open = head.iter().any(|line| line == "transfer-encoding: chunked");
    while is_open {
        let mut size = String::new();
        reader.read_line(&mut size)?;
        let size = u64::from_str_radix(size.trim(), 16).map_err(std::io::Error::other)?;
        reader.take(size).read_to_string(&mut body)?;
        reader.read_line(&mut String::new())?;
        is_open = size > 0;
    }
    Ok(body)
}
